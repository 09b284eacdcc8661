//! Values that an independent program computed.

use {
    crate::stage,
    sha2::{Digest, Sha256},
    zipnet_core::{Params, pad, receipt},
};

const ROUND: u64 = 7;
/// The values cover the message slots, which follow the schedule.
const SCHEDULE_BYTES: usize = 1024;

fn params() -> Params {
    Params {
        datum_bytes: 240,
        max_participants: 64,
        ..stage::params()
    }
}

fn bytes<const N: usize>(text: &str) -> [u8; N] {
    hex::decode(text).unwrap().try_into().unwrap()
}

/// Returns the XOR of the pads of the given pairs of secret keys.
fn pads(pairs: impl IntoIterator<Item = (u8, u8)>) -> Vec<u8> {
    let mut vector = vec![0; params().vector_bytes()];
    for (ours, theirs) in pairs {
        let shared = pad::agree(&[ours; 32], &pad::public_key(&[theirs; 32])).unwrap();
        pad::apply(&params(), ROUND, &[0; 32], &shared, &mut vector);
    }
    vector.split_off(SCHEDULE_BYTES)
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

fn xor(vectors: &[Vec<u8>]) -> Vec<u8> {
    let byte = |at| {
        vectors
            .iter()
            .fold(0, |sum, vector: &Vec<u8>| sum ^ vector[at])
    };
    (0..vectors[0].len()).map(byte).collect()
}

#[test]
fn a_pad_has_the_golden_value() {
    let (client, server) = (pad::public_key(&[0x10; 32]), pad::public_key(&[0x80; 32]));
    assert_eq!(
        [client, server, *pad::agree(&[0x10; 32], &server).unwrap()].map(hex::encode),
        [
            "781faab908430150daccdd6f9d6c5086e34f73a93ebbaa271765e5036edfc519",
            "c84a0f784d9723c28577272ff700d42b6c923c23f5bdd38e933ac77d6ceb9157",
            "ac3c1c67de99b6205166421b25c66e260124958d94dddc807f47ebc40d713123",
        ]
    );
    let pad = pads([(0x10, 0x80)]);
    assert_eq!(
        hex::encode(&pad[..32]),
        "a1395792dfeef7de32f8c03a2bdf01b13b8cdc38b886e7d7267bc3df6fef8a1e"
    );
    assert_eq!(
        hex::encode(&pad[16_368..]),
        "2fbf3a34dcad5d1af199b50b3dbf81f9"
    );
    assert_eq!(
        sha256(&pad),
        "78c680b0e0b2ca59f5b234a1ef0821cd22e8590c9eb451a23ec4a16bee413e11"
    );
}

#[test]
fn a_round_has_the_golden_values() {
    let (clients, servers) = ([0x10, 0x11, 0x12], [0x80, 0x81]);
    let mut envelopes = clients.map(|client| pads(servers.map(|server| (client, server))));
    for (envelope, (slot, text)) in envelopes.iter_mut().zip([(5, b"hello"), (9, b"world")]) {
        for (byte, plain) in envelope[slot * 256..].iter_mut().zip(text) {
            *byte ^= plain;
        }
    }
    assert_eq!(
        envelopes.each_ref().map(|envelope| sha256(envelope)),
        [
            "0f8693824f21acdb49a6e918227bc4f1ce470397f5fbd57d4104a8a67723fa2f",
            "0248f3d62fb9b2b607c43c6c6b68438450ad6b7bb0f97868d64a41fb0a16733f",
            "e3e73225d75670add624b2d7e1c98007c1cd65ea41955800aa5627f6fd729738",
        ]
    );
    let aggregate = xor(&envelopes);
    let [first, second] = servers.map(|server| pads(clients.map(|client| (server, client))));
    let output = xor(&[aggregate.clone(), first.clone(), second.clone()]);
    assert_eq!(
        [aggregate, first, second, output].map(|vector| sha256(&vector)),
        [
            "9cc51a5a3c31c04db1fb6f8923372b27b21284943a0c5f7294fc68934139d237",
            "b153a4750827d9ce781bc682d46d4f864fb140b3248a29ac719ecff5eebc49d7",
            "9b4ccf7dfa556bdcacf75407afeb6187b67b753eb9dca998865119e0d63e913d",
            "8a90d8987cc33a0caddd67da80f70c65a10b8f4a06f1485cee6be56f19d9c518",
        ]
    );
}

/// The first message of RFC 9180, appendix A.2.1.
#[test]
fn receipts_use_the_standard_hpke_suite() {
    let ciphertext: [u8; 45] = bytes(
        "1c5250d8034ec2b784ba2cfd69dbdb8af406cfe3ff938e131f0def8c8b60b4db\
         21993c62ce81883d2dd1b51a28",
    );
    let plaintext = receipt::decrypt(
        &bytes("8057991eef8f1f1af18f4a9491d16a1ce333f695d4db8e38da75975c4478e0fb"),
        &bytes("1afa08d3dec047a643885163f1180476fa7ddb54c6a8029ea33f95796bf2ac4a"),
        b"Ode on a Grecian Urn",
        &ciphertext,
        b"Count-0",
    );
    assert_eq!(plaintext.unwrap(), b"Beauty is truth, truth beauty");
}
