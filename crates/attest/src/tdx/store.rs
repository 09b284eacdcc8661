//! [`CollateralStore`]: keeps the newest collateral and prevents rollback.

use {
    super::{Claims, Collateral, Quote, Requirements, TrustAnchor, verify},
    crate::Refusal,
    chrono::{DateTime, Utc},
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, HashMap, HashSet},
        sync::{Arc, OnceLock},
    },
};

/// Maximum number of processor families in a store. Beyond it, the collateral that expires first is
/// evicted.
pub const MAX_FAMILIES: usize = 64;

const MAX_VERDICTS: usize = 4096;
/// Maximum number of hashes kept to deduplicate collateral offered by peers.
const MAX_OFFERS: usize = 1024;

/// The newest collateral of each family of processors. Clones share their content.
///
/// Each part of collateral is signed separately and valid for a month. An attacker could replay
/// last month's parts to make an unpatched processor look up to date. The store therefore records
/// the highest version numbers it has seen and rejects lower ones. Use [`CollateralStore::save`] to
/// keep them across restarts.
#[derive(Clone, Debug)]
pub struct CollateralStore {
    anchor: Arc<TrustAnchor>,
    state: Arc<Mutex<State>>,
}

/// A processor family (FMSPC) and the name of its certificate authority.
type Family = ([u8; 6], Vec<u8>);

#[derive(Debug, Default)]
struct State {
    newest: BTreeMap<Family, Arc<Collateral>>,
    /// The highest version number seen for each part of collateral.
    seen: BTreeMap<String, u64>,
    version: u64,
    /// Quotes accepted with the current collateral, each with the time of its verification.
    verdicts: HashMap<Digest, (DateTime<Utc>, Claims)>,
    takes_offers: bool,
    offers: HashSet<Digest>,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    seen: BTreeMap<String, u64>,
    collateral: Vec<String>,
}

impl CollateralStore {
    /// Creates an empty store that trusts `anchor`. Logs a warning if the anchor is a test root.
    pub fn new(anchor: TrustAnchor) -> Self {
        if let TrustAnchor::Test(_) = anchor {
            tracing::warn!(
                root = %anchor.fingerprint(),
                "a TEST ROOT is trusted for attestation: whoever has its key can forge any evidence"
            );
        }
        Self {
            anchor: Arc::new(anchor),
            state: Arc::default(),
        }
    }

    /// Returns the process-wide store that policies use by default. It trusts Intel's root.
    pub fn shared() -> &'static Self {
        static SHARED: OnceLock<CollateralStore> = OnceLock::new();
        SHARED.get_or_init(|| Self::new(TrustAnchor::Intel))
    }

    /// Returns the store's trust anchor.
    pub fn anchor(&self) -> &TrustAnchor {
        &self.anchor
    }

    /// Returns a counter that increases whenever the collateral changes. Quotes must be verified
    /// again after a change.
    pub fn version(&self) -> u64 {
        self.state.lock().version
    }

    /// Adds collateral and returns whether the store changed.
    ///
    /// Fails if the collateral does not chain to the trust anchor, is not valid at `now` or is
    /// older than previously seen collateral.
    pub fn add(&self, collateral: Collateral, now: DateTime<Utc>) -> Result<bool, Refusal> {
        collateral.check_time(now)?;
        collateral.check_signatures(&self.anchor)?;
        let numbers = numbers_of(&collateral);
        let (family, authority) = collateral.key();
        let key = (*family, authority.clone());
        let mut state = self.state.lock();
        for (name, have, what) in &numbers {
            let seen = state.seen.get(name).copied().unwrap_or_default();
            if *have < seen {
                let (what, have) = (*what, *have);
                return Err(Refusal::CollateralRolledBack { what, have, seen });
            }
        }
        // Lower version numbers were rejected above, so different numbers mean newer collateral.
        // If the numbers are equal, keep the collateral that expires later.
        let is_newer = |old: &Arc<Collateral>| {
            collateral.numbers() != old.numbers() || collateral.ends() > old.ends()
        };
        if !state.newest.get(&key).is_none_or(is_newer) {
            return Ok(false);
        }
        for (name, have, _) in numbers {
            state.seen.insert(name, have);
        }
        state.newest.insert(key, Arc::new(collateral));
        if state.newest.len() > MAX_FAMILIES {
            let first = state.newest.iter().min_by_key(|(_, one)| one.ends());
            if let Some(first) = first.map(|(key, _)| key.clone()) {
                state.newest.remove(&first);
            }
        }
        state.version += 1;
        state.verdicts.clear();
        Ok(true)
    }

    /// Starts accepting collateral offered by peers.
    ///
    /// Peers can only forward collateral that the vendor signed. However, any peer can then supply
    /// the vendor's latest release, which may mark previously accepted machines as out of date.
    pub fn take_offers(&self) {
        self.state.lock().takes_offers = true;
    }

    /// [Adds](CollateralStore::add) collateral from a peer if [offers are
    /// enabled](CollateralStore::take_offers), and returns whether the store changed. Repeated
    /// offers are ignored.
    pub fn offer(&self, json: &[u8], now: DateTime<Utc>) -> Result<bool, Refusal> {
        if !self.state.lock().takes_offers {
            return Ok(false);
        }
        let digest = Digest::from_parts(&[json]);
        {
            let mut state = self.state.lock();
            if state.offers.len() >= MAX_OFFERS {
                state.offers.clear();
            }
            if !state.offers.insert(digest) {
                return Ok(false);
            }
        }
        let taken = self.add(Collateral::from_json(json)?, now);
        if let Err(Refusal::CollateralFromTheFuture(_)) = taken {
            // The collateral is not valid yet but may be soon. Forget its hash, so that the next
            // offer of the same collateral is not ignored as a duplicate.
            self.state.lock().offers.remove(&digest);
        }
        taken
    }

    /// Verifies a quote like [`verify`], using the newest collateral and caching successful
    /// results.
    pub fn judge(
        &self,
        quote: &Quote,
        now: DateTime<Utc>,
        requirements: &Requirements,
    ) -> Result<Claims, Refusal> {
        let key = requirements.signature().derive(quote.as_bytes());
        let (known, version) = {
            let state = self.state.lock();
            (state.verdicts.get(&key).cloned(), state.version)
        };
        if let Some((since, claims)) = known
            && (since..=claims.until).contains(&now)
        {
            return Ok(claims);
        }
        let collateral = self.find(quote)?;
        let claims = verify(quote, &collateral, &self.anchor, now, requirements)?;
        let mut state = self.state.lock();
        if state.verdicts.len() >= MAX_VERDICTS {
            state.verdicts.clear();
        }
        // Do not cache the result if newer collateral arrived during verification.
        if state.version == version {
            state.verdicts.insert(key, (now, claims.clone()));
        }
        Ok(claims)
    }

    /// Returns the collateral for the quote's processor.
    pub fn find(&self, quote: &Quote) -> Result<Arc<Collateral>, Refusal> {
        let certificates = quote.certificates()?;
        let processor = dcap_qvl::intel::parse_pck_extension(certificates[0].der());
        let processor = processor
            .map_err(|_| Refusal::Malformed("invalid SGX extension in the certificate".into()))?;
        let authority = certificates[0].issuer().unwrap_or_default();
        let state = self.state.lock();
        let found = state.newest.get(&(processor.fmspc, authority)).cloned();
        found.ok_or_else(|| Refusal::NoCollateral(hex::encode(processor.fmspc)))
    }

    /// Returns all stored collateral.
    pub fn all(&self) -> Vec<Arc<Collateral>> {
        self.state.lock().newest.values().cloned().collect()
    }

    /// Serializes the collateral and the highest version numbers as JSON, to be restored after a
    /// restart.
    pub fn save(&self) -> String {
        let state = self.state.lock();
        let saved = Saved {
            seen: state.seen.clone(),
            collateral: state.newest.values().map(|one| one.to_json()).collect(),
        };
        serde_json::to_string(&saved).expect("serializing names and numbers cannot fail")
    }

    /// Restores the output of [`CollateralStore::save`]. Expired collateral is skipped, but its
    /// version numbers still prevent rollback.
    pub fn restore(&self, saved: &str, now: DateTime<Utc>) -> Result<(), Refusal> {
        let saved: Saved = serde_json::from_str(saved)
            .map_err(|why| Refusal::Malformed(format!("saved collateral: {why}")))?;
        for one in saved.collateral {
            let collateral = Collateral::from_json(one.as_bytes())?;
            match self.add(collateral, now) {
                Ok(_)
                | Err(Refusal::CollateralExpired(_) | Refusal::CollateralRolledBack { .. }) => {}
                Err(why) => return Err(why),
            }
        }
        let mut state = self.state.lock();
        for (name, number) in saved.seen {
            let seen = state.seen.entry(name).or_default();
            *seen = number.max(*seen);
        }
        Ok(())
    }
}

/// Returns, for each part of the collateral, its key in `State::seen`, its version number and its
/// name in errors.
fn numbers_of(collateral: &Collateral) -> [(String, u64, &'static str); 4] {
    let numbers = collateral.numbers();
    let (family, authority) = (collateral.family(), &collateral.key().1);
    let authority = Digest::from_parts(&[authority.as_slice()]);
    [
        (format!("levels {family}"), numbers.levels, "levels"),
        ("enclave".into(), numbers.identity, "quoting enclave"),
        (
            format!("revocations {authority}"),
            numbers.revocations,
            "revocations of processors",
        ),
        (
            "root revocations".into(),
            numbers.root_revocations,
            "revocations of authorities",
        ),
    ]
}
