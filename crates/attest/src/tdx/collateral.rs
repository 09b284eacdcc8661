//! [`Collateral`]: Intel's signed verification data for one processor family.

use {
    super::{Family, TrustAnchor, lists::List},
    crate::{
        Refusal,
        chain::{Certificate, RevocationList, to_pem},
        refusal::malformed,
        validity::check_period,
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
/// can be fetched from Intel's service, copied between machines or forwarded by peers.
#[derive(Clone, Debug)]
pub struct Collateral {
    source: QuoteCollateralV3,
    tcb_info: TcbInfo,
    identity: QeIdentity,
    family: [u8; 6],
    /// DER-encoded name of the authority that issued the processor revocation list.
    authority: Vec<u8>,
    /// DER-encoded name of the authority that issued the other list.
    root: Vec<u8>,
    /// When the TCB info or the identity expires, whichever is first.
    documents_end: DateTime<Utc>,
    starts: DateTime<Utc>,
    ends: DateTime<Utc>,
    numbers: Numbers,
}

/// The evaluation numbers of the TCB info and of the enclave's identity, which identify a *set*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Numbers {
    pub(super) levels: u64,
    pub(super) identity: u64,
}

impl Numbers {
    /// Returns whether either document is older than in `other`.
    pub(super) const fn is_below(self, other: Self) -> bool {
        self.levels < other.levels || self.identity < other.identity
    }
}

fn time(text: &str) -> Result<DateTime<Utc>, Refusal> {
    let time = DateTime::parse_from_rfc3339(text);
    Ok(time
        .map_err(|_| malformed("the collateral has an invalid date"))?
        .to_utc())
}

/// Returns the first certificate of a PEM chain, if `root` has signed it.
pub(super) fn signer(chain: &str, root: &Certificate) -> Result<Certificate, Refusal> {
    let chain = Certificate::read_chain(chain.as_bytes());
    let first = chain.and_then(|chain| chain.into_iter().next());
    let signer = first.ok_or_else(|| malformed("the collateral lacks a certificate"))?;
    if signer.is_signed_by(root, &ECDSA_P256_SHA256_ASN1) {
        Ok(signer)
    } else {
        Err(Refusal::CollateralIssuer)
    }
}

impl Collateral {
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
        let issuer = |list: &RevocationList| {
            (list.issuer()).ok_or_else(|| malformed("a revocation list names no issuer"))
        };
        let starts = [
            time(&tcb_info.issue_date)?,
            time(&identity.issue_date)?,
            revoked.starts(),
            root_revoked.starts(),
        ];
        let documents_end = time(&tcb_info.next_update)?.min(time(&identity.next_update)?);
        let ends = [Some(documents_end), revoked.ends(), root_revoked.ends()];
        let numbers = Numbers {
            levels: tcb_info.tcb_evaluation_data_number.into(),
            identity: identity.tcb_evaluation_data_number.into(),
        };
        Ok(Self {
            authority: issuer(&revoked)?,
            root: issuer(&root_revoked)?,
            documents_end,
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

    /// Returns the processors that the collateral is for: their family and their authority.
    pub fn processors(&self) -> Family {
        Family::new(self.family, &self.authority)
    }

    /// Returns the evaluation number of the TCB info. Intel raises it with each round of security
    /// updates.
    pub const fn evaluation(&self) -> u64 {
        self.numbers.levels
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

    /// Orders the collateral of one family by age, ignoring its revocation lists.
    pub(super) const fn rank(&self) -> (Numbers, DateTime<Utc>) {
        (self.numbers, self.documents_end)
    }

    pub(super) fn root(&self) -> &[u8] {
        &self.root
    }

    pub(super) fn lists(&self) -> [List; 2] {
        let source = &self.source;
        let processors = (&source.pck_crl, Some(source.pck_crl_issuer_chain.clone()));
        [(&source.root_ca_crl, None), processors].map(|(der, chain)| List {
            der: der.clone(),
            chain,
        })
    }

    pub(crate) const fn source(&self) -> &QuoteCollateralV3 {
        &self.source
    }

    pub(super) const fn levels(&self) -> &TcbInfo {
        &self.tcb_info
    }

    pub(super) const fn identity(&self) -> &QeIdentity {
        &self.identity
    }

    pub(super) fn check_time(&self, now: DateTime<Utc>) -> Result<(), Refusal> {
        check_period(self.starts, self.ends, now)
    }

    /// Checks that the signature of every part chains to the trust anchor.
    pub(super) fn check_signatures(&self, anchor: &TrustAnchor) -> Result<(), Refusal> {
        let root = anchor.certificate()?;
        let source = &self.source;
        let signed = |text: &str, signature: &[u8], chain: &str, what| {
            let signer = signer(chain, &root)?;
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
        let lists = self.lists();
        lists
            .iter()
            .try_for_each(|list| list.check_signature(anchor))
    }

    /// Checks that each part is of the right kind. Intel signs similar documents for SGX with the
    /// same key, and they must not replace those for TDX.
    pub(super) fn check_kind(&self) -> Result<(), Refusal> {
        let (levels, enclave) = (&self.tcb_info.id, &self.identity.id);
        if levels != "TDX" || enclave != "TD_QE" {
            return Err(malformed(format!(
                "the collateral is for {levels} and {enclave}, not for TDX and TD_QE"
            )));
        }
        if self.authority == self.root {
            return Err(malformed(
                "the collateral has no list of revoked processors",
            ));
        }
        Ok(())
    }

    /// Reduces each chain to its signer and the root, and checks that the signer is valid. No
    /// signature covers the choice of certificates, so a peer could pick ones that do not verify.
    pub(super) fn with_plain_chains(
        mut self,
        anchor: &TrustAnchor,
        now: DateTime<Utc>,
    ) -> Result<Self, Refusal> {
        let root = anchor.certificate()?;
        for chain in [
            &mut self.source.tcb_info_issuer_chain,
            &mut self.source.qe_identity_issuer_chain,
            &mut self.source.pck_crl_issuer_chain,
        ] {
            let signer = signer(chain, &root)?;
            if !signer.is_intact() || !signer.is_valid_at(now) {
                return Err(Refusal::CollateralSignature("its certificate is not valid"));
            }
            *chain = to_pem(&[signer.der(), root.der()]);
        }
        Ok(self)
    }
}
