//! Finds certificates in the forms in which hosts, AMD and people supply them.

use {
    crate::{Refusal, chain::Certificate, refusal::malformed},
    mosaik_primitives::text,
    x509_cert::der::{Reader, SliceReader},
};

/// Maximum size of the input in bytes. Hosts supply at most 32 KiB.
const MAX_BYTES: usize = 64 << 10;
/// Maximum number of certificates, each of which costs the caller a signature check.
const MAX_COUNT: usize = 16;
/// Size of a table entry: a GUID, an offset and a length.
const ENTRY_BYTES: usize = 16 + 4 + 4;

/// Reads one DER certificate, PEM certificates, or a host's certificate table.
pub(super) fn read(bytes: &[u8]) -> Result<Vec<Certificate>, Refusal> {
    if bytes.len() > MAX_BYTES {
        return Err(malformed("the certificates exceed 64 KiB"));
    }
    let mut found = der_or_pem(bytes);
    // A table with PEM entries would also pass for PEM text, but may have DER entries too.
    if let Some(entries) = table(bytes) {
        found = entries.into_iter().flat_map(der_or_pem).collect();
    }
    match found.len() {
        0 => Err(malformed(
            "expected X.509 certificates in PEM or DER, or a host's certificate table",
        )),
        1..=MAX_COUNT => Ok(found),
        _ => Err(malformed("there are more than 16 certificates")),
    }
}

fn der_or_pem(bytes: &[u8]) -> Vec<Certificate> {
    // Hosts may pad a certificate.
    let der = || Certificate::read(SliceReader::new(bytes).ok()?.tlv_bytes().ok()?);
    let pem = || Certificate::read_chain(text::decode(bytes).ok()?.as_bytes());
    der().map(|one| vec![one]).or_else(pem).unwrap_or_default()
}

/// Returns the contents of a certificate table (GHCB specification, extended guest request).
///
/// The GUIDs, which name each entry's role, are not needed: signatures show the role.
fn table(bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let mut contents = Vec::new();
    for entry in bytes
        .as_chunks::<ENTRY_BYTES>()
        .0
        .iter()
        .take(MAX_COUNT + 1)
    {
        if *entry == [0; ENTRY_BYTES] {
            return Some(contents);
        }
        let number = |at: usize| Some(u32::from_le_bytes(*entry[at..].first_chunk()?) as usize);
        contents.push(bytes.get(number(16)?..)?.get(..number(20)?)?);
    }
    None
}
