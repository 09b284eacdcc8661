//! Pins the bytes of envelopes and receipts in `tests/vectors/vectors.json`, which a program in
//! TypeScript verifies independently. `MOSAIK_BFT_WRITE_VECTORS=1` rewrites the file.

use {
    crate::{
        Charter, InvalidReceipt, Outcome, Receipt, ReceiptKey,
        certificate::{self, Certificate, Header, Tree},
        client::session::Author,
        envelope::{Body, Envelope, Sealing},
        keys::{Purpose, Rng},
        receipt,
        verified::Verified,
    },
    bytes::Bytes,
    commonware_codec::Encode,
    commonware_cryptography::bls12381::primitives::{group::Private, ops, variant::MinSig},
    mosaik::{Datum, Digest, SecretKey},
    rand_chacha::rand_core::SeedableRng,
    serde_json::{Value, json},
};

const TIME: u64 = 1_800_000_000_000;

/// One block of five envelopes, certified by a group whose secret is known.
struct Sample {
    charter: Charter,
    secret: Private,
    key: ReceiptKey,
    /// Each envelope with its body, its outcomes and its receipt.
    entries: Vec<(Envelope, Bytes, Vec<Outcome<Bytes>>, Bytes)>,
}

impl Sample {
    fn new() -> Self {
        let mut rng = Rng::seed_from_u64(1);
        let (secret, public) = ops::keypair::<_, MinSig>(&mut rng);
        let validators = (1..=4).map(|byte| SecretKey::from_bytes(&[byte; 32]).public());
        let charter = Charter::new("vectors", validators, Digest::hash(b"machine")).unwrap();
        let (author, key) = (
            Author::new(&SecretKey::from_bytes(&[9; 32])),
            ReceiptKey(public),
        );
        let value = |number: u64| Outcome::Applied(Some(Datum::encode(&number).unwrap()));
        let all = vec![
            Outcome::Applied(None),
            Outcome::Panicked,
            Outcome::ResultDropped,
            value(300),
        ];
        let cases = [
            (Sealing::Plain, false, vec![value(1)]),
            (Sealing::Plain, true, vec![value(u64::MAX)]),
            (Sealing::UntilOrdered, false, all),
            (Sealing::UntilExpiry, false, vec![value(2)]),
            (Sealing::UntilOrdered, false, Vec::new()),
        ];
        let entries = cases.map(|(sealing, is_query, outcomes)| {
            let items = (0..outcomes.len().max(1)).map(|at| "item".repeat(at + 1).into());
            let body = Body {
                is_query,
                items: items.collect(),
            };
            let envelope = author.envelope(&body, (sealing, TIME), &key, &mut rng);
            (envelope.unwrap(), body.encode(), outcomes)
        });
        let leaves = entries.iter().map(|(envelope, _, outcomes)| {
            certificate::leaf(&envelope.id, &receipt::encode_outcomes(outcomes))
        });
        let tree = Tree::new(leaves.collect());
        let header = Header {
            group: charter.id(),
            height: 1_234,
            time: TIME + 17,
            inputs: Digest::hash(b"inputs"),
            results: tree.root(),
            state: Digest::zero(),
            state_bytes: 0,
            roster: charter.roster().digest(),
        };
        let signature = sign(&secret, Purpose::Header, &header.encode());
        let certificate = Certificate { header, signature };
        let entries = entries
            .into_iter()
            .enumerate()
            .map(|(index, (envelope, body, outcomes))| {
                let proof = receipt::proof(
                    &certificate,
                    &tree,
                    index,
                    &receipt::encode_outcomes(&outcomes),
                );
                let receipt = receipt::assemble(&envelope.signed(), &proof);
                (envelope, body, outcomes, receipt)
            });
        Self {
            charter,
            secret,
            key,
            entries: entries.collect(),
        }
    }

    fn label_key(&self, envelope: &Envelope) -> Option<Bytes> {
        Some(sign(&self.secret, Purpose::Label, &envelope.head.label()?))
    }
}

fn sign(secret: &Private, purpose: Purpose, message: &[u8]) -> Bytes {
    ops::sign_message::<MinSig>(secret, purpose.namespace(), message).encode()
}

/// Returns every truncation of `bytes`, a copy with one bit changed for each byte, and a longer one.
fn mutations(bytes: &Bytes) -> impl Iterator<Item = Bytes> {
    let flip = |at: usize| {
        let mut changed = bytes.to_vec();
        changed[at] ^= 1 << (at % 8);
        changed.into()
    };
    let each = (0..bytes.len()).flat_map(move |at| [bytes.slice(..at), flip(at)]);
    each.chain([[bytes.as_ref(), &[0]].concat().into()])
}

#[test]
fn the_vectors_are_what_this_version_writes() {
    let sample = Sample::new();
    let outcome = |outcome: &Outcome<Bytes>| match outcome {
        Outcome::Applied(Some(result)) => json!({"result": hex::encode(result)}),
        Outcome::Applied(None) => json!("applied"),
        Outcome::Panicked => json!("panicked"),
        Outcome::ResultDropped => json!("dropped"),
    };
    let entries = sample
        .entries
        .iter()
        .map(|(envelope, body, outcomes, receipt)| {
            json!({
                "envelope": hex::encode(&envelope.bytes),
                "id": hex::encode(envelope.id.as_bytes()),
                "body": hex::encode(body),
                "labelKey": sample.label_key(envelope).map(hex::encode),
                "receipt": hex::encode(receipt),
                "outcomes": outcomes.iter().map(outcome).collect::<Value>(),
            })
        });
    let vectors = json!({
        "group": hex::encode(sample.charter.id().as_bytes()),
        "key": sample.key.to_string(),
        "height": 1_234,
        "entries": entries.collect::<Value>(),
    });
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/vectors.json");
    if std::env::var_os("MOSAIK_BFT_WRITE_VECTORS").is_some() {
        std::fs::write(path, format!("{vectors:#}\n")).unwrap();
    }
    let pinned: Value = std::fs::read_to_string(path).unwrap().parse().unwrap();
    assert_eq!(vectors, pinned);
}

#[test]
fn a_receipt_verifies_only_unchanged_and_with_its_key_and_type() {
    let sample = Sample::new();
    for (envelope, _, outcomes, bytes) in &sample.entries {
        let receipt = Receipt::<u64>::verify(bytes, &sample.key).unwrap();
        assert_eq!(
            (receipt.sender(), receipt.height()),
            (envelope.head.sender, 1_234)
        );
        assert_eq!(
            (receipt.group(), receipt.outcomes().len()),
            (sample.charter.id(), outcomes.len())
        );
    }
    let bytes = &sample.entries[1].3;
    for changed in mutations(bytes) {
        let error = Receipt::<u64>::verify(&changed, &sample.key).unwrap_err();
        assert!(matches!(
            error,
            InvalidReceipt::Malformed | InvalidReceipt::Forged
        ));
    }
    let other = ReceiptKey(ops::keypair::<_, MinSig>(&mut Rng::seed_from_u64(2)).1);
    assert_eq!(
        Receipt::<u64>::verify(bytes, &other).unwrap_err(),
        InvalidReceipt::Forged
    );
    let mistyped = Receipt::<bool>::verify(bytes, &sample.key);
    assert!(matches!(mistyped, Err(InvalidReceipt::ResultType(_))));
}

#[test]
fn a_changed_envelope_is_not_authentic_and_does_not_open() {
    let sample = Sample::new();
    for (envelope, body, ..) in &sample.entries[2..4] {
        let key = sample.label_key(envelope).unwrap();
        let verified = Verified::default();
        assert!(verified.is_authentic(envelope));
        assert_eq!(envelope.open(&key).as_ref(), Some(body));
        let as_header = sign(
            &sample.secret,
            Purpose::Header,
            &envelope.head.label().unwrap(),
        );
        assert_eq!(envelope.open(&as_header), None);
        assert_eq!(
            envelope.open(&sample.label_key(&sample.entries[4].0).unwrap()),
            None
        );
        for changed in mutations(&envelope.bytes).filter_map(|it| Envelope::parse(it).ok()) {
            assert!(!verified.is_authentic(&changed));
            assert!(changed.id == envelope.id || changed.open(&key).is_none());
        }
    }
}

#[test]
fn a_key_is_read_as_people_save_it() {
    let key = Sample::new().key;
    for text in [
        format!("\u{feff}{key}\r\n"),
        format!(" {key}").to_uppercase(),
    ] {
        assert_eq!(text.parse(), Ok(key));
    }
    let identity = format!("c0{}", "00".repeat(95));
    for text in ["", "00", &key.to_string()[2..], &identity] {
        assert!(text.parse::<ReceiptKey>().is_err(), "{text}");
    }
}
