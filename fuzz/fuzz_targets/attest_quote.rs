//! Parses arbitrary bytes as a TDX quote.

#![no_main]

use mosaik_attest::tdx::{CollateralStore, Quote};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(quote) = Quote::parse(bytes) {
        assert_eq!(Quote::parse(quote.as_bytes()).as_ref(), Ok(&quote));
        assert!(CollateralStore::shared().find(&quote).is_err());
    }
});
