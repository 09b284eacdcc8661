//! Parses arbitrary bytes as Intel's collateral.

#![no_main]

use mosaik_attest::tdx::{Collateral, CollateralStore};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(collateral) = Collateral::from_json(bytes) {
        let now = collateral.starts();
        // Genuine collateral may be in the seed corpus.
        let _ = CollateralStore::shared().add(collateral, now);
    }
});
