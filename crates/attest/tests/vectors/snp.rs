//! Verifies an SEV-SNP report from a real AMD Milan processor.

use {
    chrono::{DateTime, Utc},
    mosaik_attest::{
        Refusal,
        snp::{Claims, Firmware, Product, Report, Requirements, verify},
    },
    testkit::vectors::snp_evidence,
};

const REPORT_BYTES: usize = 1184;
/// The sample comes without a revocation list.
const WITHOUT_LISTS: Requirements = Requirements::DEFAULT.allow_revoked_authorities();

fn judge_at(evidence: &[u8], now: &str) -> Result<Claims, Refusal> {
    let now: DateTime<Utc> = now.parse().unwrap();
    let requirements = WITHOUT_LISTS.allow_any_firmware();
    verify(&Report::parse(evidence)?, now, &requirements)
}

fn validate(evidence: &[u8]) -> Result<Claims, Refusal> {
    judge_at(evidence, "2026-01-01T00:00:00Z")
}

#[test]
fn a_genuine_processor_is_accepted_while_its_certificate_is_valid() {
    let claims = validate(&snp_evidence()).unwrap();
    assert_eq!(claims.product, Product::Milan);
    let firmware = Firmware {
        bootloader: 3,
        tee: 0,
        snp: 8,
        microcode: 0x73,
    };
    assert_eq!(claims.firmware, firmware);
    assert!(claims.processor.starts_with("d49554ec717f4e5b"));
    for now in ["2023-04-03T19:23:42Z", "2030-04-03T19:23:44Z"] {
        assert_eq!(
            judge_at(&snp_evidence(), now),
            Err(Refusal::CertificateExpired)
        );
    }
}

#[test]
fn every_flipped_bit_and_every_truncation_is_refused() {
    const SIGNED_BYTES: usize = 0x2a0;
    let mut evidence = snp_evidence();
    let of_signature = (SIGNED_BYTES..REPORT_BYTES).map(|byte| byte * 8 + byte % 8);
    for bit in (0..SIGNED_BYTES * 8).chain(of_signature) {
        evidence[bit / 8] ^= 1 << (bit % 8);
        assert!(validate(&evidence).is_err(), "bit {bit}");
        evidence[bit / 8] ^= 1 << (bit % 8);
    }
    for length in 0..evidence.len() {
        assert!(validate(&evidence[..length]).is_err(), "{length} bytes");
    }
}

#[test]
fn firmware_below_the_required_version_is_refused() {
    let now = "2026-01-01T00:00:00Z".parse().unwrap();
    let report = Report::parse(&snp_evidence()).unwrap();
    let with_microcode = |microcode| {
        let wanted = Firmware {
            microcode,
            ..Firmware::default()
        };
        verify(&report, now, &WITHOUT_LISTS.require_firmware(wanted))
    };
    assert!(with_microcode(0x73).is_ok());
    assert!(matches!(with_microcode(0x74), Err(Refusal::OutOfDate(_))));
}

#[test]
fn a_real_report_finds_its_certificate_and_names_it_for_the_key_service() {
    let evidence = snp_evidence();
    let (report, certificate) = evidence.split_at(REPORT_BYTES);
    let report = Report::parse(report).unwrap();
    let certified = report.with_certificate(certificate).unwrap();
    assert_eq!(certified.to_evidence(), evidence);
    assert_eq!(report.products(), [Product::Milan, Product::Genoa]);
    let id = validate(&evidence).unwrap().processor;
    let path = format!("/vcek/v1/Milan/{id}?blSPL=03&teeSPL=00&snpSPL=08&ucodeSPL=115");
    assert_eq!(report.certificate_path(Product::Milan), path);
}
