//! [`Collateral`]: Intel's signed verification data for one processor family.

use {
    super::TrustAnchor,
    crate::{
        Refusal,
        chain::{Certificate, RevocationList},
    },
    chrono::{DateTime, Utc},
    dcap_qvl::{QeIdentity, QuoteCollateralV3, TcbInfo},
    mosaik_primitives::Digest,
    ring::signature::{ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_FIXED, UnparsedPublicKey},
};

/// Maximum collateral size in bytes, about ten times the largest real size (25,000 bytes).
pub const MAX_COLLATERAL: usize = 256 << 10;

/// Intel's verification data for one processor family: the status of each firmware version (TCB
/// info), the quoting enclave's identity and the revocation lists.
///
/// Every part is signed and valid for about a month, so the source need not be trusted. Collateral
/// can be fetched with Intel's tools, copied between machines or forwarded by peers.
#[derive(Clone, Debug)]
pub struct Collateral {
    source: QuoteCollateralV3,
    tcb_info: TcbInfo,
    identity: QeIdentity,
    family: [u8; 6],
    /// DER-encoded name of the authority that issued the processor revocation list.
    authority: Vec<u8>,
    starts: DateTime<Utc>,
    ends: DateTime<Utc>,
    numbers: Numbers,
}

/// The version of each document in a `Collateral`, used to detect replacement by an older one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Numbers {
    pub(super) levels: u64,
    pub(super) identity: u64,
    pub(super) revocations: u64,
    pub(super) root_revocations: u64,
}

fn malformed(what: impl Into<String>) -> Refusal {
    Refusal::Malformed(what.into())
}

fn time(text: &str) -> Result<DateTime<Utc>, Refusal> {
    let time = DateTime::parse_from_rfc3339(text);
    Ok(time
        .map_err(|_| malformed("the collateral has an invalid date"))?
        .to_utc())
}

impl Collateral {
    /// Parses collateral in the JSON format of Intel's tools and `dcap-qvl`: an object with one
    /// field per part, and binary parts in hexadecimal.
    pub fn from_json(json: &[u8]) -> Result<Self, Refusal> {
        if json.len() > MAX_COLLATERAL {
            return Err(malformed(format!(
                "the collateral has {} bytes; the limit is {MAX_COLLATERAL}",
                json.len()
            )));
        }
        let source = serde_json::from_slice(json)
            .map_err(|why| malformed(format!("the collateral cannot be read: {why}")))?;
        Self::new(source)
    }

    pub(crate) fn new(mut source: QuoteCollateralV3) -> Result<Self, Refusal> {
        // Drop the processor's certificate chain, because each quote carries its own.
        source.pck_certificate_chain = None;
        let tcb_info: TcbInfo = serde_json::from_str(&source.tcb_info)
            .map_err(|why| malformed(format!("invalid TCB info in the collateral: {why}")))?;
        let identity: QeIdentity = serde_json::from_str(&source.qe_identity).map_err(|why| {
            malformed(format!("invalid enclave identity in the collateral: {why}"))
        })?;
        let list = |der: &[u8]| {
            RevocationList::read(der).ok_or_else(|| malformed("a revocation list cannot be read"))
        };
        let (revoked, root_revoked) = (list(&source.pck_crl)?, list(&source.root_ca_crl)?);
        let mut family = [0; 6];
        hex::decode_to_slice(&tcb_info.fmspc, &mut family)
            .map_err(|_| malformed("the collateral names no family of processors"))?;
        let authority = revoked.issuer();
        let starts = [
            time(&tcb_info.issue_date)?,
            time(&identity.issue_date)?,
            revoked.starts(),
            root_revoked.starts(),
        ];
        let ends = [
            Some(time(&tcb_info.next_update)?),
            Some(time(&identity.next_update)?),
            revoked.ends(),
            root_revoked.ends(),
        ];
        let numbers = Numbers {
            levels: tcb_info.tcb_evaluation_data_number.into(),
            identity: identity.tcb_evaluation_data_number.into(),
            revocations: revoked.number().unwrap_or_default(),
            root_revocations: root_revoked.number().unwrap_or_default(),
        };
        Ok(Self {
            authority: authority.ok_or_else(|| malformed("a revocation list names no issuer"))?,
            starts: starts.into_iter().max().unwrap_or_default(),
            ends: ends.into_iter().flatten().min().unwrap_or_default(),
            source,
            tcb_info,
            identity,
            family,
            numbers,
        })
    }

    /// Serializes the collateral in the format that [`Collateral::from_json`] reads.
    pub fn to_json(&self) -> String {
        serde_json::to_string(&self.source).expect("serializing text and bytes cannot fail")
    }

    /// Returns the processor family (FMSPC), in hexadecimal.
    pub fn family(&self) -> String {
        hex::encode(self.family)
    }

    /// Returns the time from which all parts are valid.
    pub const fn starts(&self) -> DateTime<Utc> {
        self.starts
    }

    /// Returns when the first of the collateral's documents expires. Refresh it before then.
    pub const fn ends(&self) -> DateTime<Utc> {
        self.ends
    }

    /// Returns a hash of the collateral.
    pub fn digest(&self) -> Digest {
        Digest::from_parts(&[self.to_json()])
    }

    pub(super) const fn key(&self) -> (&[u8; 6], &Vec<u8>) {
        (&self.family, &self.authority)
    }

    pub(super) const fn numbers(&self) -> Numbers {
        self.numbers
    }

    pub(super) const fn source(&self) -> &QuoteCollateralV3 {
        &self.source
    }

    pub(super) const fn levels(&self) -> &TcbInfo {
        &self.tcb_info
    }

    pub(super) const fn identity(&self) -> &QeIdentity {
        &self.identity
    }

    pub(super) fn check_time(&self, now: DateTime<Utc>) -> Result<(), Refusal> {
        if now < self.starts {
            return Err(Refusal::CollateralFromTheFuture(self.starts));
        }
        if now > self.ends {
            return Err(Refusal::CollateralExpired(self.ends));
        }
        Ok(())
    }

    /// Checks that the signature of every part chains to the trust anchor.
    pub(super) fn check_signatures(&self, anchor: &TrustAnchor) -> Result<(), Refusal> {
        let root = anchor.certificate()?;
        let signer = |chain: &str| {
            let chain = Certificate::read_chain(chain.as_bytes());
            let first = chain.and_then(|chain| chain.into_iter().next());
            let signer = first.ok_or_else(|| malformed("the collateral lacks a certificate"))?;
            if signer.is_signed_by(&root, &ECDSA_P256_SHA256_ASN1) {
                Ok(signer)
            } else {
                Err(Refusal::CollateralIssuer)
            }
        };
        let source = &self.source;
        let signed = |text: &str, signature: &[u8], chain: &str, what| {
            let signer = signer(chain)?;
            let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, signer.key());
            let verdict = key.verify(text.as_bytes(), signature);
            verdict.map_err(|_| Refusal::CollateralSignature(what))
        };
        signed(
            &source.tcb_info,
            &source.tcb_info_signature,
            &source.tcb_info_issuer_chain,
            "levels",
        )?;
        signed(
            &source.qe_identity,
            &source.qe_identity_signature,
            &source.qe_identity_issuer_chain,
            "quoting enclave",
        )?;
        let authority = signer(&source.pck_crl_issuer_chain)?;
        let lists = [
            (&source.root_ca_crl, &root, "revocations of authorities"),
            (&source.pck_crl, &authority, "revocations of processors"),
        ];
        for (der, issuer, what) in lists {
            let list = RevocationList::read(der);
            let by_issuer =
                |list: &RevocationList| list.is_signed_by(issuer, &ECDSA_P256_SHA256_ASN1);
            if !list.as_ref().is_some_and(by_issuer) {
                return Err(Refusal::CollateralSignature(what));
            }
        }
        Ok(())
    }
}
