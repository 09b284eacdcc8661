//! The forms in which collateral arrives: one JSON object, the answers of Intel's service, and
//! Intel's offline bundle. Nothing here checks a signature.

use {
    super::{Collateral, MAX_COLLATERAL},
    crate::{Refusal, refusal::malformed},
    dcap_qvl::QuoteCollateralV3,
    mosaik_primitives::text::{decode, json_error},
    serde_json::value::RawValue,
    std::collections::BTreeMap,
};

/// Maximum size in bytes of a file with the collateral of several families.
pub const MAX_BUNDLE: usize = 16 << 20;

/// What Intel's service, or a cache of it (PCCS), answers for one family.
///
/// Revocation lists may be DER, PEM or hexadecimal. Chains are PEM, percent-encoded or not.
#[derive(Clone, Copy, Debug)]
pub struct Answers<'a> {
    /// The body from `tcb`, and its issuer chain.
    pub levels: (&'a [u8], &'a str),
    /// The body from `qe/identity`, and its issuer chain.
    pub enclave: (&'a [u8], &'a str),
    /// The body from `pckcrl`, and its issuer chain.
    pub revocations: (&'a [u8], &'a str),
    /// The root's revocation list.
    pub root_revocations: &'a [u8],
}

impl Answers<'_> {
    /// Joins the answers.
    pub fn parse(&self) -> Result<Collateral, Refusal> {
        let (tcb_info, tcb_info_signature) = signed(self.levels.0, "tcbInfo")?;
        let (qe_identity, qe_identity_signature) = signed(self.enclave.0, "enclaveIdentity")?;
        let collateral = Collateral::new(QuoteCollateralV3 {
            pck_crl_issuer_chain: percent_decode(self.revocations.1),
            root_ca_crl: list(self.root_revocations),
            pck_crl: list(self.revocations.0),
            tcb_info_issuer_chain: percent_decode(self.levels.1),
            tcb_info,
            tcb_info_signature,
            qe_identity_issuer_chain: percent_decode(self.enclave.1),
            qe_identity,
            qe_identity_signature,
            pck_certificate_chain: None,
        })?;
        check_size(collateral.to_json().as_bytes(), MAX_COLLATERAL)?;
        Ok(collateral)
    }
}

impl Collateral {
    /// Parses the collateral of one family, in any form that [`Collateral::all_from_json`] reads.
    pub fn from_json(json: &[u8]) -> Result<Self, Refusal> {
        check_size(json, MAX_COLLATERAL)?;
        let all = <[Self; 1]>::try_from(Self::all_from_json(json)?);
        all.map(|[one]| one).map_err(|all| {
            malformed(format!(
                "the file has collateral for {} families; read it with Collateral::all_from_json",
                all.len()
            ))
        })
    }

    /// Parses the collateral of one or more families, from at most [`MAX_BUNDLE`] bytes:
    ///
    /// - the object that [`Collateral::to_json`] and `dcap-qvl` write, with one field per part and
    ///   binary parts in hexadecimal;
    /// - an array of such objects;
    /// - the offline bundle of Intel's tools, `{"collaterals": …}`, of which the standard TDX
    ///   collateral is used.
    pub fn all_from_json(json: &[u8]) -> Result<Vec<Self>, Refusal> {
        check_size(json, MAX_BUNDLE)?;
        let json = decode(json).map_err(|why| unreadable(&why.to_string()))?;
        let json = json.as_bytes().trim_ascii();
        let all = if json.starts_with(b"[") {
            let all: Vec<&RawValue> =
                serde_json::from_slice(json).map_err(|why| unreadable(&json_error(json, why)))?;
            let all = all
                .iter()
                .map(|json| Self::from_object(json.get().as_bytes()));
            all.collect::<Result<_, _>>()?
        } else {
            let object = Object(
                serde_json::from_slice(json).map_err(|why| unreadable(&json_error(json, why)))?,
            );
            if object.find(&["tcbInfo", "enclaveIdentity"]).is_some() {
                return Err(malformed(
                    "this is one answer of Intel's service, and collateral consists of four; \
                     `mosaik attest collateral` fetches them all",
                ));
            }
            if object.find(&["seen"]).is_some() {
                return Err(malformed(
                    "this is a saved store; read it with CollateralStore::restore",
                ));
            }
            match object.find(&["collaterals"]) {
                Some(bundle) => from_bundle(&Object::of(bundle)?)?,
                None => vec![Self::from_object(json)?],
            }
        };
        if all.is_empty() {
            return Err(malformed("the file has no collateral for TDX"));
        }
        Ok(all)
    }

    /// Parses only what [`Collateral::to_json`] writes. A small bundle can expand to many families,
    /// so peers are limited to this form.
    pub(super) fn from_object(json: &[u8]) -> Result<Self, Refusal> {
        check_size(json, MAX_COLLATERAL)?;
        Self::new(serde_json::from_slice(json).map_err(|why| unreadable(&json_error(json, why)))?)
    }
}

fn unreadable(why: &impl core::fmt::Display) -> Refusal {
    malformed(format!("the collateral cannot be read: {why}"))
}

fn check_size(json: &[u8], limit: usize) -> Result<(), Refusal> {
    if json.len() > limit {
        return Err(malformed(format!(
            "the collateral has {} bytes; the limit is {limit}",
            json.len()
        )));
    }
    Ok(())
}

/// A JSON object whose values keep their text, because signatures cover the order of fields.
struct Object<'a>(BTreeMap<String, &'a RawValue>);

impl<'a> Object<'a> {
    fn of(value: &'a RawValue) -> Result<Self, Refusal> {
        let fields = serde_json::from_str(value.get()).map(Self);
        fields.map_err(|why| malformed(format!("the bundle cannot be read: {why}")))
    }

    /// Returns the first of the fields `names` that has a value, ignoring case.
    fn find(&self, names: &[&str]) -> Option<&'a RawValue> {
        names.iter().find_map(|name| {
            let (_, value) = (self.0.iter()).find(|(key, _)| key.eq_ignore_ascii_case(name))?;
            (value.get() != "null").then_some(*value)
        })
    }

    fn get(&self, names: &[&str]) -> Result<&'a RawValue, Refusal> {
        let missing = || malformed(format!("the collateral lacks the field `{}`", names[0]));
        self.find(names).ok_or_else(missing)
    }

    fn text(&self, names: &[&str]) -> Result<String, Refusal> {
        self.get(names).map(text)
    }
}

/// Returns the content of a string, or the text of any other value.
fn text(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

fn from_bundle(bundle: &Object<'_>) -> Result<Vec<Collateral>, Refusal> {
    /// Several times the number of families that Intel lists. Each gets a copy of the shared parts.
    const MAX_ENTRIES: usize = 256;
    let chains = Object::of(bundle.get(&["certificates"])?)?;
    let levels_chain = chains.text(&["TCB-Info-Issuer-Chain", "SGX-TCB-Info-Issuer-Chain"])?;
    let enclave_chain = chains.text(&["SGX-Enclave-Identity-Issuer-Chain"])?;
    let authorities = Object::of(chains.get(&["SGX-PCK-Certificate-Issuer-Chain"])?)?;
    let authority = authorities.text(&["platform"])?;
    let revocations = Object::of(bundle.get(&["pckcacrl"])?)?.text(&["platformCrl"])?;
    let (enclave, root) = (
        bundle.text(&["tdqeidentity"])?,
        bundle.text(&["rootcacrl"])?,
    );
    let entries: Vec<&RawValue> = serde_json::from_str(bundle.get(&["tcbinfos"])?.get())
        .map_err(|why| malformed(format!("the bundle cannot be read: {why}")))?;
    if entries.len() > MAX_ENTRIES {
        return Err(malformed(format!(
            "the bundle has {} families; the limit is {MAX_ENTRIES}",
            entries.len()
        )));
    }
    let mut all = Vec::new();
    for entry in entries {
        // Families without TDX have levels for SGX only.
        if let Some(levels) = Object::of(entry)?.find(&["tdx_tcbinfo"]).map(text) {
            let answers = Answers {
                levels: (levels.as_bytes(), &levels_chain),
                enclave: (enclave.as_bytes(), &enclave_chain),
                revocations: (revocations.as_bytes(), &authority),
                root_revocations: root.as_bytes(),
            };
            all.push(answers.parse()?);
        }
    }
    Ok(all)
}

/// Splits `{"<name>": {…}, "signature": "…"}` into the signed text and the signature.
fn signed(json: &[u8], name: &str) -> Result<(String, Vec<u8>), Refusal> {
    let object = serde_json::from_slice(json).map(Object);
    let object = object.map_err(|why| malformed(format!("`{name}` cannot be read: {why}")))?;
    let signature = hex::decode(object.text(&["signature"])?)
        .map_err(|_| malformed(format!("the signature of `{name}` is not hexadecimal")))?;
    Ok((compact(object.get(&[name])?.get()), signature))
}

/// Removes the white space between tokens. Intel signs JSON without any, and tools add some.
fn compact(json: &str) -> String {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_kept = |letter: &char| {
        is_quoted ^= *letter == '"' && !is_escaped;
        is_escaped = *letter == '\\' && !is_escaped;
        is_quoted || !letter.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

/// Returns a revocation list in DER.
fn list(bytes: &[u8]) -> Vec<u8> {
    let decoded = hex::decode(bytes.trim_ascii()).ok();
    let decoded = decoded.unwrap_or_else(|| bytes.to_vec());
    pem::parse(&decoded).map_or(decoded, pem::Pem::into_contents)
}

/// Decodes `%XX`. A `+` stays, because it is a digit of Base64.
fn percent_decode(text: &str) -> String {
    let mut pieces = text.split('%');
    let mut decoded = Vec::from(pieces.next().unwrap_or_default());
    for piece in pieces.map(str::as_bytes) {
        match piece.get(..2).map(hex::decode) {
            Some(Ok(byte)) => decoded.extend(byte.iter().chain(&piece[2..])),
            _ => decoded.extend(b"%".iter().chain(piece)),
        }
    }
    String::from_utf8_lossy(&decoded).into_owned()
}
