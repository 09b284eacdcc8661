//! Parses arbitrary bytes as Intel's collateral.

#![no_main]

use mosaik_attest::tdx::{Collateral, CollateralStore};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(collateral) = Collateral::from_json(bytes) {
        let now = collateral.starts();
        // Only panics matter here. Success is valid too, as the corpus may hold genuine collateral.
        let _ = CollateralStore::shared().add(collateral, now);
    }
});
