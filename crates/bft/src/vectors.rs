//! Pins the bytes of envelopes and receipts in `tests/vectors/vectors.json`, which a program in
//! TypeScript verifies independently. `MOSAIK_BFT_WRITE_VECTORS=1` rewrites the file.

use {
    crate::{
        Charter, CommandsError, InvalidReceipt, Outcome, Receipt, ReceiptKey,
        block::Draft,
        certificate::{self, Certificate, Header, Tree},
        client::session::Author,
        envelope::{Body, Envelope, Sealing},
        fuzzing,
        guide::Introduction,
        keys::{Purpose, Rng},
        message::{self, Message, Record},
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

    fn certificate(&self) -> Certificate {
        let mut fields = crate::fields::Fields(self.entries[0].3.slice(1..));
        fields.sized().unwrap();
        Certificate::read(&mut fields).unwrap()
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
        let receipt = Receipt::<u64>::verify(bytes, &sample.key)
            .or_else(|_| Receipt::verify_query(bytes, &sample.key))
            .unwrap();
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
fn a_query_never_passes_for_a_command() {
    let sample = Sample::new();
    let results = |at: usize| {
        let (bytes, key) = (&sample.entries[at].3, &sample.key);
        [
            Receipt::<u64>::verify(bytes, key),
            Receipt::<u64>::verify_query(bytes, key),
        ]
        .map(|verified| verified.map(|receipt| receipt.result().copied()))
    };
    assert_eq!(results(0), [Ok(Some(1)), Err(InvalidReceipt::NotQuery)]);
    assert_eq!(results(1), [Err(InvalidReceipt::Query), Ok(Some(u64::MAX))]);
    // This envelope is sealed, and could hold either.
    assert!(matches!(results(3), [Ok(_), Err(InvalidReceipt::NotQuery)]));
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
fn a_receipt_shows_its_commands_and_a_sealed_one_only_with_its_opening_key() {
    let sample = Sample::new();
    let author = Author::new(&SecretKey::from_bytes(&[9; 32]));
    let receipt = |envelope: &Envelope| {
        let mut certificate = sample.certificate();
        let tree = Tree::new(vec![certificate::leaf(&envelope.id, &[0])]);
        certificate.header.results = tree.root();
        let bytes = receipt::assemble(
            &envelope.signed(),
            &receipt::proof(&certificate, &tree, 0, &[0]),
        );
        Receipt::<u64>::verify_with(bytes, &sample.key, |_| true).unwrap()
    };
    for sealing in [Sealing::Plain, Sealing::UntilOrdered, Sealing::UntilExpiry] {
        for is_query in [false, true] {
            let items = vec![Datum::encode(&"text".to_owned()).unwrap()];
            let (body, rng) = (Body { is_query, items }, &mut Rng::from_seed([1; 32]));
            let envelope = author
                .envelope(&body, (sealing, TIME), &sample.key, rng)
                .unwrap();
            let mut shown = receipt(&envelope);
            assert_eq!(
                shown.clone().open([2; 32]).unwrap_err(),
                InvalidReceipt::OpeningKey
            );
            if sealing != Sealing::Plain {
                assert_eq!((shown.is_query(), shown.opening_key()), (None, None));
                assert_eq!(shown.commands::<String>(), Err(CommandsError::Sealed));
                if is_query {
                    assert_eq!(shown.open([1; 32]).unwrap_err(), InvalidReceipt::Query);
                    continue;
                }
                shown = shown.open([1; 32]).unwrap();
                // The sender can encrypt anything under its own key, and have the group read another.
                let mut other_capsule = envelope.body().to_vec();
                other_capsule[159] ^= 1;
                let signer = crate::keys::signer(&SecretKey::from_bytes(&[9; 32]));
                let twisted = envelope.head.sign(&other_capsule, &signer).unwrap();
                assert_eq!(
                    receipt(&twisted).open([1; 32]).unwrap_err(),
                    InvalidReceipt::OpeningKey
                );
            }
            assert_eq!(shown.is_query(), Some(is_query));
            if is_query {
                assert_eq!(shown.commands::<String>(), Err(CommandsError::Query));
            } else {
                assert_eq!(shown.commands(), Ok(vec!["text".to_owned()]));
                assert_eq!(shown.commands::<u64>(), Err(CommandsError::OtherType));
            }
        }
    }
}

/// A short run of the fuzz target that works on stable Rust.
#[test]
fn changed_bytes_never_panic_a_decoder() {
    let sample = Sample::new();
    let ((envelope, body, _, receipt), certificate) = (&sample.entries[3], sample.certificate());
    let block = message::encode(&Draft {
        view: 1,
        height: 1,
        parent: sample.charter.id(),
        proposer: envelope.head.sender,
        stamp: TIME,
        dealer_log: Some((0, body.clone())),
        vote: None,
        envelopes: vec![sample.entries[0].0.bytes.clone()],
    });
    let records = vec![Record {
        block: body.clone(),
        label_keys: Vec::new(),
        certificate: certificate.clone(),
    }];
    let messages = [
        Message::Records {
            records,
            has_more: false,
        },
        Message::Shares(1, Purpose::Label, vec![certificate.signature.clone()]),
        Message::Dealing(0, certificate.signature.clone(), body.clone()),
        Message::Introduction(Box::new(Introduction {
            key: sample.key.to_bytes(),
            roster: Some((sample.charter.roster().clone(), certificate)),
        })),
    ];
    let others = [
        envelope.bytes.clone(),
        body.clone(),
        receipt.clone(),
        block,
        sample.charter.to_string().into(),
    ];
    for valid in messages.iter().map(message::encode).chain(others) {
        assert!(fuzzing::decode(&valid), "{valid:?}");
        mutations(&valid).for_each(|changed| _ = fuzzing::decode(&changed));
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
