//! Parses arbitrary bytes as evidence of AMD SEV-SNP and of Arm CCA.

#![no_main]

use mosaik_attest::{
    cca::{self, PlatformKey},
    snp::{self, Report, Requirements},
    testing::cca::Device,
};
use std::sync::LazyLock;

static VALID: LazyLock<(Vec<u8>, [PlatformKey; 1])> = LazyLock::new(|| {
    let device = Device::new().with_content_types();
    (device.token(&[0; 64]), [device.platform_key()])
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(report) = Report::parse(bytes) {
        let now = "2026-01-01T00:00:00Z".parse().expect("it is a time");
        // The bytes after the report also stand for the certificates that a host supplies.
        if let Ok(certified) = report.with_certificate(report.certificate()) {
            assert_eq!(Report::parse(&certified.to_evidence()), Ok(certified));
        }
        // Only panics matter here. Success is valid too, as the corpus may hold a genuine report.
        let _ = snp::verify(&report, now, &Requirements::DEFAULT);
    }
    let key = PlatformKey {
        implementation: [0; 32],
        instance: [2; 33],
        key: vec![4; 65],
    };
    assert!(cca::verify(bytes, &[key]).is_err());
    // Only panics matter in the files that users supply.
    let _ = PlatformKey::all_from_json(bytes);
    let _ = str::from_utf8(bytes).map(str::parse::<cca::Measurement>);

    // Random bytes rarely get past the wrapper, so also use them to damage a valid token.
    let (original, keys) = &*VALID;
    let mut token = original.clone();
    for &[high, low, byte] in bytes.as_chunks().0.iter().take(8) {
        token[usize::from(u16::from_be_bytes([high, low])) % original.len()] = byte;
    }
    if let Ok(claims) = cca::verify(&token, keys) {
        assert_eq!(Ok(claims), cca::verify(original, keys));
    }
});
