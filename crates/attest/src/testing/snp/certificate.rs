//! Encodes certificates in AMD's format, whose RSA-PSS signatures `rcgen` cannot make.

use {
    super::WORKS,
    crate::testing::der::item,
    chrono::{DateTime, TimeDelta, Utc},
    ring::{
        rand::SystemRandom,
        signature::{RSA_PSS_SHA384, RsaKeyPair},
    },
    x509_cert::der::{Encode, asn1::ObjectIdentifier},
};

const SEQUENCE: u8 = 0x30;
const NULL: [u8; 2] = [5, 0];
/// AMD's certificates for processors last seven years.
const LIFETIME: TimeDelta = TimeDelta::days(7 * 365);

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    item(SEQUENCE, &parts.concat())
}

fn oid(dotted: &str) -> Vec<u8> {
    item(6, ObjectIdentifier::new_unwrap(dotted).as_bytes())
}

fn bits(content: &[u8]) -> Vec<u8> {
    item(3, &[&[0], content].concat())
}

fn integer(value: u8) -> Vec<u8> {
    value.to_der().expect("an integer can be encoded")
}

fn common_name(name: &str) -> Vec<u8> {
    let attribute = sequence(&[&oid("2.5.4.3"), &item(0x0c, name.as_bytes())]);
    sequence(&[&item(0x31, &attribute)])
}

fn time(time: DateTime<Utc>) -> Vec<u8> {
    item(0x18, time.format("%Y%m%d%H%M%SZ").to_string().as_bytes())
}

fn rsa_pss() -> Vec<u8> {
    let sha384 = sequence(&[&oid("2.16.840.1.101.3.4.2.2"), &NULL]);
    let mask = sequence(&[&oid("1.2.840.113549.1.1.8"), &sha384]);
    let parameters = [
        item(0xa0, &sha384),
        item(0xa1, &mask),
        item(0xa2, &integer(48)),
    ];
    sequence(&[
        &oid("1.2.840.113549.1.1.10"),
        &item(SEQUENCE, &parameters.concat()),
    ])
}

/// Encodes the extension that has this OID below AMD's prefix.
pub(super) fn extension(suffix: &str, value: &[u8]) -> Vec<u8> {
    sequence(&[
        &oid(&format!("1.3.6.1.4.1.3704.1.{suffix}")),
        &item(4, value),
    ])
}

/// Encodes the extension with the version of one firmware component.
pub(super) fn version(part: u8, version: u8) -> Vec<u8> {
    extension(&format!("3.{part}"), &integer(version))
}

/// Encodes a P-384 point as the key of a certificate.
pub(super) fn p384_key(point: &[u8]) -> Vec<u8> {
    let algorithm = sequence(&[&oid("1.2.840.10045.2.1"), &oid("1.3.132.0.34")]);
    sequence(&[&algorithm, &bits(point)])
}

pub(super) struct Authority {
    name: String,
    key: RsaKeyPair,
}

impl Authority {
    pub(super) fn new(name: String, pkcs8: &[u8]) -> Self {
        let key = RsaKeyPair::from_pkcs8(pkcs8).expect(WORKS);
        Self { name, key }
    }

    pub(super) fn certify_authority(&self, other: &Self, now: DateTime<Utc>) -> Vec<u8> {
        let algorithm = sequence(&[&oid("1.2.840.113549.1.1.1"), &NULL]);
        let key = sequence(&[&algorithm, &bits(other.key.public().as_ref())]);
        let is_authority = item(4, &sequence(&[&[1, 1, 0xff]]));
        let constraints = sequence(&[&oid("2.5.29.19"), &is_authority]);
        self.certify(&other.name, &key, &constraints, now)
    }

    pub(super) fn certify(
        &self,
        name: &str,
        key: &[u8],
        extensions: &[u8],
        now: DateTime<Utc>,
    ) -> Vec<u8> {
        let content = sequence(&[
            &item(0xa0, &integer(2)),
            // Processors' certificates all have the serial number 0.
            &integer(0),
            &rsa_pss(),
            &common_name(&self.name),
            &sequence(&[&time(now - TimeDelta::days(1)), &time(now + LIFETIME)]),
            &common_name(name),
            key,
            &item(0xa3, &item(SEQUENCE, extensions)),
        ]);
        let mut signature = vec![0; self.key.public().modulus_len()];
        let signed = self.key.sign(
            &RSA_PSS_SHA384,
            &SystemRandom::new(),
            &content,
            &mut signature,
        );
        signed.expect(WORKS);
        sequence(&[&content, &rsa_pss(), &bits(&signature)])
    }
}
