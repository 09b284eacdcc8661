//! Parses arbitrary bytes as evidence of AMD SEV-SNP and of Arm CCA.

#![no_main]

use mosaik_attest::{
    cca::{self, PlatformKey},
    snp::{self, Report, Requirements},
};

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
});
