//! Parses arbitrary bytes as a TDX quote, and as the answer to a challenge.

#![no_main]

use mosaik_attest::{
    Channel,
    tdx::{CollateralStore, Quote, Tdx},
};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(quote) = Quote::parse(bytes) {
        assert_eq!(Quote::parse(quote.as_bytes()).as_ref(), Ok(&quote));
        assert!(CollateralStore::shared().find(&quote).is_err());
    }
    let channel = Channel {
        prover: [1; 32],
        verifier: [2; 32],
        network: "network".into(),
        secret: [3; 32],
    };
    let now = "2026-01-01T00:00:00Z".parse().expect("it is a time");
    let verdict = Tdx::any_genuine().check_channel(bytes, &channel, now);
    assert!(verdict.is_err());
});
