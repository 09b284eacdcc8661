//! Parses arbitrary bytes as Intel's collateral.

#![no_main]

use mosaik_attest::tdx::{Answers, Collateral, CollateralStore};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    // The parts of a server's answers are separated by 0xff, which no text contains.
    let mut parts = bytes.splitn(5, |byte| *byte == 0xff);
    let [levels, enclave, chain, root_revocations, revocations] =
        core::array::from_fn(|_| parts.next().unwrap_or_default());
    let chain = String::from_utf8_lossy(chain);
    let answers = Answers {
        levels: (levels, &chain),
        enclave: (enclave, &chain),
        revocations: (revocations, &chain),
        root_revocations,
    };
    let files = Collateral::all_from_json(bytes).unwrap_or_default();
    for collateral in files.into_iter().chain(answers.parse()) {
        let now = collateral.starts();
        // Only panics matter here. Success is valid too, as the corpus may hold genuine collateral.
        let _ = CollateralStore::shared().add(collateral, now);
    }
});
