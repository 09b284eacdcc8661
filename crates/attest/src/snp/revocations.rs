//! [`RevocationLists`]: checks whether AMD has revoked an authority that certifies processors.

use {
    super::Product,
    crate::{
        Refusal,
        chain::{Certificate, RevocationList},
        validity::check_period,
    },
    chrono::{DateTime, Utc},
    core::fmt,
    parking_lot::RwLock,
    ring::signature::RSA_PSS_2048_8192_SHA384,
    std::{collections::BTreeMap, sync::Arc},
};

/// Maximum size of a revocation list in bytes. AMD's lists, at about 1,000 bytes, are far
/// below this limit.
const MAX_LIST: usize = 1 << 20;

/// The newest certificate revocation list for each AMD product line. Clones share their state.
///
/// AMD publishes one list per product line, signed by the root (for example, `vcek/v1/Milan/crl` on
/// its key service). The lists revoke only authorities, because processor certificates have no
/// serial numbers. Use [`deny_processor`](super::Snp::deny_processor) to reject a single processor.
#[derive(Clone, Default)]
pub struct RevocationLists(Arc<RwLock<BTreeMap<&'static str, List>>>);

struct List {
    content: RevocationList,
    starts: DateTime<Utc>,
    ends: DateTime<Utc>,
    number: u64,
}

impl fmt::Debug for RevocationLists {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lists = self.0.read();
        f.debug_set().entries(lists.keys()).finish()
    }
}

impl RevocationLists {
    /// Creates an empty set of lists.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a DER-encoded list and returns whether it is newer than the stored one.
    ///
    /// Fails if the list is not signed by AMD, is not valid at `now` or is older than the stored
    /// list.
    pub fn add(&self, list: &[u8], now: DateTime<Utc>) -> Result<bool, Refusal> {
        let content = read(list)?;
        let issuer = content.issuer();
        let of_root =
            |product: &Product| product.root().is_some_and(|root| root.issuer() == issuer);
        let product = Product::ALL.into_iter().find(of_root);
        let product = product.ok_or(Refusal::CollateralIssuer)?;
        let root = product.root().ok_or(Refusal::CollateralIssuer)?;
        let list = List::check(content, root, now)?;
        let mut lists = self.0.write();
        if let Some(last) = lists.get(product.name()) {
            if list.number < last.number {
                return Err(Refusal::CollateralRolledBack {
                    what: "revocations of authorities",
                    have: list.number,
                    seen: last.number,
                });
            }
            if list.number == last.number && list.ends <= last.ends {
                return Ok(false);
            }
        }
        lists.insert(product.name(), list);
        Ok(true)
    }

    /// Checks that AMD has not revoked `authority`, one of those for `product`. Returns the expiry
    /// time of the revocation list that was used.
    pub(super) fn validate(
        &self,
        product: Product,
        authority: &Certificate,
        now: DateTime<Utc>,
    ) -> Result<DateTime<Utc>, Refusal> {
        let lists = self.0.read();
        let missing = || Refusal::NoCollateral(product.name().to_owned());
        let list = lists.get(product.name()).ok_or_else(missing)?;
        list.validate(authority, now)
    }
}

fn read(list: &[u8]) -> Result<RevocationList, Refusal> {
    if list.len() > MAX_LIST {
        return Err(Refusal::TooLarge(list.len()));
    }
    let malformed = || Refusal::Malformed("not a DER certificate revocation list".to_owned());
    RevocationList::read(list).ok_or_else(malformed)
}

impl List {
    fn check(
        content: RevocationList,
        root: &Certificate,
        now: DateTime<Utc>,
    ) -> Result<Self, Refusal> {
        if !content.is_signed_by(root, &RSA_PSS_2048_8192_SHA384) {
            return Err(Refusal::CollateralSignature("revocations of authorities"));
        }
        let without_end =
            || Refusal::Malformed("the revocation list has no expiry time".to_owned());
        let list = Self {
            starts: content.starts(),
            ends: content.ends().ok_or_else(without_end)?,
            number: content.number().unwrap_or_default(),
            content,
        };
        check_period(list.starts, list.ends, now)?;
        Ok(list)
    }

    fn validate(
        &self,
        authority: &Certificate,
        now: DateTime<Utc>,
    ) -> Result<DateTime<Utc>, Refusal> {
        check_period(self.starts, self.ends, now)?;
        if self.content.revokes(authority) {
            return Err(Refusal::AuthorityRevoked);
        }
        Ok(self.ends)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &[u8] = include_bytes!("../../tests/data/snp-test-ark.der");
    const AUTHORITY: &[u8] = include_bytes!("../../tests/data/snp-test-ask.der");
    const EMPTY: &[u8] = include_bytes!("../../tests/data/snp-test-empty.crl");
    const REVOKED: &[u8] = include_bytes!("../../tests/data/snp-test-revoked.crl");

    fn at(text: &str) -> DateTime<Utc> {
        text.parse().unwrap()
    }

    fn validate(list: &[u8], now: &str) -> Result<DateTime<Utc>, Refusal> {
        let (root, authority) = (Certificate::read(ROOT), Certificate::read(AUTHORITY));
        let list = List::check(read(list)?, &root.unwrap(), at(now))?;
        list.validate(&authority.unwrap(), at(now))
    }

    #[test]
    fn revocation_list_applies_only_while_it_is_valid() {
        let (now, end) = ("2026-06-01T00:00:00Z", at("2027-01-01T00:00:00Z"));
        assert_eq!(validate(EMPTY, now), Ok(end));
        assert_eq!(validate(REVOKED, now), Err(Refusal::AuthorityRevoked));
        let late = validate(EMPTY, "2027-01-01T00:00:01Z");
        assert_eq!(late, Err(Refusal::CollateralExpired(end)));
        let early = validate(EMPTY, "2025-12-31T23:59:59Z");
        assert!(matches!(early, Err(Refusal::CollateralFromTheFuture(_))));
    }

    #[test]
    fn tampered_and_foreign_lists_are_refused() {
        // Flip each bit of the list's signed part. That DER element starts at byte 4 with a 3-byte
        // header, whose last byte (byte 6 of the file) is the length of the content.
        let signed = 4..4 + 3 + usize::from(REVOKED[6]);
        for bit in 8 * signed.start..8 * signed.end {
            let mut changed = REVOKED.to_vec();
            changed[bit / 8] ^= 1 << (bit % 8);
            let result = validate(&changed, "2026-06-01T00:00:00Z");
            assert!(result.is_err(), "bit {bit}");
        }
        let lists = RevocationLists::new();
        let refused = lists.add(EMPTY, at("2026-06-01T00:00:00Z"));
        assert_eq!(refused, Err(Refusal::CollateralIssuer));
        assert!(matches!(
            lists.add(b"", Utc::now()),
            Err(Refusal::Malformed(_))
        ));
        let authority = Product::Milan.authority().unwrap();
        let missing = lists.validate(Product::Milan, authority, Utc::now());
        assert_eq!(missing, Err(Refusal::NoCollateral("Milan".into())));
    }
}
