//! Entry points for fuzzing: everything that a node decodes from a peer or a receipt's holder.
//!
//! A fuzzer cannot guess signatures, so each decoder is also reached past the check that guards it.

use {
    crate::{
        Charter, Receipt, ReceiptKey,
        block::Block,
        certificate::Certificate,
        envelope::{Body, Envelope},
        fields::Fields,
        guide::Guide,
        keys::Rng,
        message::{self, Message},
        net::Route,
        replica::{membership::Membership, sequencer::Sequencer},
    },
    bytes::Bytes,
    commonware_codec::{Decode, DecodeExt},
    commonware_consensus::simplex::{scheme::ed25519::Scheme, types},
    commonware_cryptography::{
        blake3::Digest as Payload,
        bls12381::{
            dkg::feldman_desmedt::{DealerPrivMsg, DealerPubMsg, PlayerAck},
            primitives::{ops, variant::MinSig},
        },
        ed25519::PublicKey,
    },
    mosaik::SecretKey,
    rand_chacha::rand_core::SeedableRng,
    std::sync::LazyLock,
};

static GROUP: LazyLock<(Charter, ReceiptKey)> = LazyLock::new(|| {
    let founders = (1..=4).map(|byte| SecretKey::from_bytes(&[byte; 32]).public());
    let charter = Charter::new("fuzzing", founders, "machine".into()).expect("four founders");
    let key = ReceiptKey(ops::keypair::<_, MinSig>(&mut Rng::seed_from_u64(1)).1);
    (charter.updated(&key, charter.roster()), key)
});

/// Decodes `bytes` in every way, and returns whether any decoder accepted them. Must not panic.
pub fn decode(bytes: &[u8]) -> bool {
    let decoders = [message, block, envelope, body, receipt, engine, text];
    let bytes = Bytes::copy_from_slice(bytes);
    decoders
        .map(|decode| decode(&bytes))
        .iter()
        .any(Option::is_some)
}

fn message(bytes: &Bytes) -> Option<()> {
    let (charter, key) = &*GROUP;
    let decoded = message::decode::<Message>(bytes)?;
    assert!(message::decode::<Message>(&message::encode(&decoded)).is_some());
    match decoded {
        Message::Submit(bytes) => _ = envelope(&bytes),
        Message::Receipt(_, proof) => drop(Certificate::read(&mut Fields(proof))),
        Message::Introduction(it) => _ = Guide::new(charter).hear(charter.founders()[0], &it),
        Message::Checkpoint(certificate) => _ = certificate.is_signed_by(key),
        Message::Block(bytes) => _ = block(&bytes),
        Message::Records { records, .. } => _ = block(&records.first()?.block),
        Message::Shares(_, purpose, shares) => _ = key.has_signed(purpose, &[], shares.first()?),
        Message::Dealing(_, commitment, part) => {
            drop(DealerPubMsg::<MinSig>::decode_cfg(
                commitment,
                &crate::keys::MAX_PARTICIPANTS,
            ));
            drop(DealerPrivMsg::decode(part));
        }
        Message::Acknowledgement(_, signed) => drop(PlayerAck::<PublicKey>::decode(signed)),
        _ => {}
    }
    Some(())
}

/// Also orders the block, as if each founder had proposed it.
fn block(bytes: &Bytes) -> Option<()> {
    let (charter, key) = &*GROUP;
    let mut block = std::sync::Arc::into_inner(Block::parse(bytes.clone())?)?;
    let (mut sequencer, mut membership) = (Sequencer::new(charter), Membership::new(charter));
    for founder in charter.founders().iter() {
        (block.height, block.parent) = (sequencer.height + 1, sequencer.block);
        block.proposer = *founder;
        sequencer.order(&block, Some(key.address()), charter.founders());
        membership.read(&block, &mut Rng::seed_from_u64(1));
    }
    Some(())
}

fn envelope(bytes: &Bytes) -> Option<()> {
    let envelope = Envelope::parse(bytes.clone()).ok()?;
    let any_point = commonware_codec::Encode::encode(&ops::hash::<MinSig>(b"any", b"point"));
    drop((
        envelope.is_authentic(),
        envelope.open(&any_point),
        body(&envelope.body()),
    ));
    Some(())
}

fn body(bytes: &Bytes) -> Option<()> {
    assert_eq!(Body::decode(bytes)?.encode(), bytes);
    Some(())
}

fn receipt(bytes: &Bytes) -> Option<()> {
    let receipt = Receipt::<u64>::verify_with(bytes.clone(), &GROUP.1, |_| true).ok()?;
    drop((
        receipt.commands::<String>(),
        receipt.time(),
        receipt.open([0; 32]),
    ));
    Some(())
}

/// The consensus engine's votes and certificates.
fn engine(bytes: &Bytes) -> Option<()> {
    let (_, bytes) = Route::unframe(bytes.clone())?;
    let vote = types::Vote::<Scheme, Payload>::decode(bytes.clone());
    let certificate = types::Certificate::<Scheme, Payload>::decode_cfg(bytes, &4);
    (vote.is_ok() || certificate.is_ok()).then_some(())
}

fn text(bytes: &Bytes) -> Option<()> {
    let text = str::from_utf8(bytes).ok()?;
    (text.parse::<Charter>().is_ok() || text.parse::<ReceiptKey>().is_ok()).then_some(())
}
