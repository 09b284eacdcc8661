//! [`Lists`]: the newest revocation list of each of Intel's authorities.
//!
//! Intel gives every list the number 1, so lists are ordered by their date.

use {
    super::{Collateral, TrustAnchor, collateral::signer},
    crate::{Refusal, chain::RevocationList},
    chrono::{DateTime, Utc},
    ring::signature::ECDSA_P256_SHA256_ASN1,
    serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _},
    std::collections::BTreeMap,
};

/// A revocation list in DER, and its issuer's certificate chain in PEM. The root has no chain.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct List {
    #[serde(serialize_with = "to_hex", deserialize_with = "from_hex")]
    pub(super) der: Vec<u8>,
    pub(super) chain: Option<String>,
}

fn to_hex<S: Serializer>(der: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    hex::encode(der).serialize(serializer)
}

fn from_hex<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    hex::decode(String::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// Orders lists by date. Of two with the same date, the longer one is the newer.
type Rank = (DateTime<Utc>, usize, Option<DateTime<Utc>>);

/// Lists by the DER-encoded name of their issuer.
#[derive(Debug, Default)]
pub(super) struct Lists(BTreeMap<Vec<u8>, (Rank, List)>);

impl List {
    pub(super) fn check_signature(&self, anchor: &TrustAnchor) -> Result<(), Refusal> {
        let root = anchor.certificate()?;
        let (issuer, what) = match &self.chain {
            Some(chain) => (signer(chain, &root)?, "revocations of processors"),
            None => (root, "revocations of authorities"),
        };
        // One list serves all families. A copy that was altered outside its signed part would pass
        // the signature check, and then fail every verification.
        let is_signed = RevocationList::read(&self.der).is_some_and(|list| {
            list.is_intact() && list.is_signed_by(&issuer, &ECDSA_P256_SHA256_ASN1)
        });
        is_signed.ok_or(Refusal::CollateralSignature(what))
    }
}

impl Lists {
    /// Keeps a verified list if it is its issuer's newest, and returns whether it is.
    pub(super) fn add(&mut self, list: List) -> bool {
        let read = RevocationList::read(&list.der);
        let read = read.and_then(|read| Some((read.issuer()?, read)));
        let Some((issuer, read)) = read else {
            return false;
        };
        let rank = (read.starts(), read.count(), read.ends());
        let is_newer = self.0.get(&issuer).is_none_or(|(known, _)| rank > *known);
        if is_newer {
            self.0.insert(issuer, (rank, list));
        }
        is_newer
    }

    /// Returns `collateral` with the newest lists in place of its own.
    pub(super) fn apply(&self, collateral: &Collateral) -> Collateral {
        let mut source = collateral.source().clone();
        if let Some((_, list)) = self.0.get(collateral.root()) {
            source.root_ca_crl.clone_from(&list.der);
        }
        if let Some((
            _,
            List {
                der,
                chain: Some(chain),
            },
        )) = self.0.get(collateral.key().1)
        {
            source.pck_crl.clone_from(der);
            source.pck_crl_issuer_chain.clone_from(chain);
        }
        Collateral::new(source).expect("every part has been parsed before")
    }

    pub(super) fn all(&self) -> Vec<List> {
        self.0.values().map(|(_, list)| list.clone()).collect()
    }
}
