//! Encodes the SGX extension of a processor's certificate.

/// OID 1.2.840.113741.1.13.1, the prefix of all fields in the extension.
const SGX: [u8; 9] = [0x2a, 0x86, 0x48, 0x86, 0xf8, 0x4d, 0x01, 0x0d, 0x01];
pub(super) const EXTENSION: [u64; 7] = [1, 2, 840, 113_741, 1, 13, 1];

const BOOLEAN: u8 = 1;
const INTEGER: u8 = 2;
const OCTETS: u8 = 4;
const IDENTIFIER: u8 = 6;
const ENUMERATED: u8 = 10;
const SEQUENCE: u8 = 0x30;

pub(super) struct Processor {
    pub(super) id: [u8; 16],
    pub(super) family: [u8; 6],
    pub(super) firmware: u8,
}

pub(super) fn item(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u16::try_from(content.len()).expect("certificates are short");
    let mut out = vec![tag];
    match length {
        0..128 => out.push(length as u8),
        128..256 => out.extend([0x81, length as u8]),
        _ => out.extend([0x82, (length >> 8) as u8, length as u8]),
    }
    out.extend_from_slice(content);
    out
}

/// Encodes a field whose OID is `SGX` followed by `numbers`.
fn named(numbers: &[u8], value: &[u8]) -> Vec<u8> {
    let name = item(IDENTIFIER, &[&SGX[..], numbers].concat());
    item(SEQUENCE, &[&name[..], value].concat())
}

impl Processor {
    pub(super) fn encode(&self) -> Vec<u8> {
        let versions = (1..=16).flat_map(|n| named(&[2, n], &item(INTEGER, &[self.firmware])));
        let mut levels: Vec<u8> = versions.collect();
        levels.extend(named(&[2, 17], &item(INTEGER, &[11])));
        levels.extend(named(&[2, 18], &item(OCTETS, &[self.firmware; 16])));
        // Set the flags that real servers have: dynamic platform, cached keys and multithreading.
        let flags = (1..=3).flat_map(|n| named(&[7, n], &item(BOOLEAN, &[0xff])));
        let flags: Vec<u8> = flags.collect();
        let parts = [
            named(&[1], &item(OCTETS, &self.id)),
            named(&[2], &item(SEQUENCE, &levels)),
            named(&[3], &item(OCTETS, &[0, 0])),
            named(&[4], &item(OCTETS, &self.family)),
            named(&[5], &item(ENUMERATED, &[1])),
            named(&[6], &item(OCTETS, &self.id)),
            named(&[7], &item(SEQUENCE, &flags)),
        ];
        item(SEQUENCE, &parts.concat())
    }
}
