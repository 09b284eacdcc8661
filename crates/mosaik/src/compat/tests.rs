//! Pins the bytes of each kind of refusal in each protocol, and checks that decoding restores every decision.

use {
    super::{Features, collections, registry, topics},
    crate::topics::Error,
    mosaik_state::request::{Kind, NoObject, Refusal},
    serde::{Deserialize, Serialize},
};

#[derive(Serialize, Deserialize)]
struct Field(#[serde(with = "registry")] Option<Refusal<NoObject>>);

const fn decisions<E>(refusal: &Refusal<E>) -> [bool; 3] {
    [
        refusal.is_final(),
        refusal.is_denial(),
        refusal.may_have_run,
    ]
}

#[test]
fn refusals_have_their_released_bytes_whatever_their_wording() {
    let of = |kind| Refusal::<NoObject>::new(kind, "a", "b");
    let table: [(_, [&[u8]; 3]); 5] = [
        (
            of(Kind::Unavailable),
            [b"\x01\0\x01a\x01b\0", b"\x01\x04a. b", b"\0"],
        ),
        (
            of(Kind::Unavailable).uncertain(true),
            [b"\x01\0\x01a\x01b\0", b"\x02\x04a. b", b"\x01"],
        ),
        (
            of(Kind::Rejected),
            [b"\x01\x01\x01a\x01b\0", b"\0\x06\x04a. b", b"\x0b\x04a. b"],
        ),
        (
            of(Kind::Excluded),
            [
                b"\x01\x01\x01a\x01b\x01",
                b"\0\x06\x04a. b",
                b"\x0b\x04a. b",
            ],
        ),
        (
            of(Kind::Denied),
            [
                b"\x01\x01\x0enot allowed: a\x01b\x01",
                b"\0\x05\x11not allowed: a. b",
                b"\x0b\x11not allowed: a. b",
            ],
        ),
    ];
    for (refusal, [of_registry, of_topics, of_collections]) in table {
        assert_eq!(
            postcard::to_stdvec(&Field(Some(refusal.clone()))).unwrap(),
            of_registry
        );
        assert_eq!(
            postcard::from_bytes::<Field>(of_registry)
                .unwrap()
                .0
                .unwrap()
                .kind,
            refusal.kind
        );

        let fault = topics::Fault::encode::<Error>(refusal.clone().into());
        assert_eq!(postcard::to_stdvec(&fault).unwrap(), of_topics);
        assert_eq!(decisions(&fault.decode::<Error>()), decisions(&refusal));

        let fault = collections::Fault::encode(refusal.clone().into(), false);
        assert_eq!(postcard::to_stdvec(&fault).unwrap(), of_collections);
        assert_eq!(decisions(&fault.decode(false)), decisions(&refusal));
        let fault = collections::Fault::encode(refusal.clone().into(), true);
        assert_eq!(decisions(&fault.decode(true)), decisions(&refusal));
    }
}

#[test]
fn features_keep_their_bits_and_tolerate_later_ones() {
    assert_eq!(
        [Features::ORDERS, Features::SESSIONS].map(|feature| feature.encode()[0]),
        [1, 2]
    );
    assert!(Features::decode(&[0xff; 20]).has(Features::OWN));
    assert!(!Features::decode(&[]).has(Features::ORDERS));
}
