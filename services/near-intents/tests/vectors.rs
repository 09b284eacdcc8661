//! Tests the relayer against answers and messages that others have recorded.

#[expect(dead_code, reason = "the recorded answers need only a part of it")]
#[path = "../src/near/answers.rs"]
mod answers;

use {
    answers::{Rejection, RpcError, Sighting},
    near_intents_core::{Verified, gas},
    serde_json::Value,
    testkit::vectors::{file, read},
};

fn recorded(name: &str) -> Value {
    serde_json::from_slice(&read(&file(name))).unwrap()
}

#[test]
fn a_final_transaction_has_succeeded_in_the_block_of_its_first_receipt() {
    let block = "5CyzCwkvs3ZKPwBiSDSvYVmZPJrvEet6ZNXv8xdgxUT6".parse();
    let sighting = Sighting::read(&recorded("near-rpc-tx-final.json")["result"]);
    assert_eq!(sighting, Sighting::Final(block.unwrap(), None));
}

#[test]
fn an_error_without_a_cause_tells_the_keys_nonce() {
    let answer = recorded("near-rpc-invalid-nonce-without-cause.json");
    let Some(RpcError::InvalidTransaction(why)) = RpcError::read(&answer["error"]) else {
        panic!("{answer}");
    };
    assert_eq!(Rejection::read(&why), Rejection::Nonce(116_479_371_000_028));
}

#[test]
fn the_gas_for_a_transfer_includes_its_passkey_signature() {
    let signed = &recorded("near-passkey-ton-signatures.json")["vectors"][0]["signed"];
    let message = Verified::from_json(&signed.to_string()).unwrap();
    assert_eq!(gas::estimate([&message]).div_ceil(gas::TGAS), 5 + 21);
}
