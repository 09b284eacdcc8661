//! [`CollateralStore`]: keeps the newest collateral and prevents rollback.

use {
    super::{
        Claims, Collateral, Family, Quote, Requirements, TrustAnchor,
        collateral::Numbers,
        held::Held,
        lists::{List, Lists},
        verify::verify_with_history,
    },
    crate::Refusal,
    chrono::{DateTime, Utc},
    core::any::Any,
    mosaik_primitives::{Digest, text::strip_bom},
    parking_lot::{Mutex, MutexGuard},
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, HashMap, HashSet},
        sync::{Arc, OnceLock},
    },
};

/// Maximum number of processor families in a store. Beyond it, the collateral that expires first is
/// evicted, beginning with that from peers.
pub const MAX_FAMILIES: usize = 64;

const MAX_VERDICTS: usize = 4096;
/// Maximum number of hashes kept to deduplicate collateral offered by peers.
const MAX_OFFERS: usize = 1024;

/// The key of the quoting enclave's evaluation number in `State::seen`.
const ENCLAVE: &str = "enclave";

/// The newest collateral of each family of processors. Clones share their content.
///
/// Each part of collateral is signed separately and valid for a month. An attacker could replay
/// last month's parts to make an unpatched or revoked processor look sound. The store therefore
/// rejects evaluation numbers below the highest that the program has added, and verifies every
/// quote with the newest revocation lists that it has seen in any collateral. Use
/// [`CollateralStore::save`] to keep both across restarts.
#[derive(Clone, Debug)]
pub struct CollateralStore {
    anchor: Arc<TrustAnchor>,
    state: Arc<Mutex<State>>,
    attachment: Arc<OnceLock<Arc<dyn Any + Send + Sync>>>,
}

/// A processor family (FMSPC) and the name of its certificate authority.
type Key = ([u8; 6], Vec<u8>);

#[derive(Debug, Default)]
struct State {
    families: BTreeMap<Key, Held>,
    lists: Lists,
    /// The highest evaluation numbers that the program has added.
    seen: BTreeMap<String, u64>,
    version: u64,
    /// The time of the latest call, for the methods that are given none.
    now: DateTime<Utc>,
    /// Quotes accepted with the current collateral, each with the time of its verification.
    verdicts: HashMap<Digest, (DateTime<Utc>, Claims)>,
    takes_offers: bool,
    offers: HashSet<Digest>,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    seen: BTreeMap<String, u64>,
    collateral: Vec<String>,
    #[serde(default)]
    offered: Vec<String>,
    #[serde(default)]
    retired: Vec<(DateTime<Utc>, String)>,
    #[serde(default)]
    lists: Vec<List>,
}

impl CollateralStore {
    /// Creates an empty store that trusts `anchor`. Logs a warning if the anchor is a test root.
    pub fn new(anchor: TrustAnchor) -> Self {
        if let TrustAnchor::Test(_) = anchor {
            tracing::warn!(
                root = %anchor.fingerprint(),
                "a TEST ROOT is trusted for attestation: anyone with its key can forge any evidence"
            );
        }
        Self {
            anchor: Arc::new(anchor),
            state: Arc::default(),
            attachment: Arc::default(),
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

    /// Returns the state that the crate `mosaik` keeps with a store and its clones.
    #[doc(hidden)]
    pub fn attachment<T: Any + Default + Send + Sync>(&self) -> Option<Arc<T>> {
        let attachment = self.attachment.get_or_init(|| Arc::new(T::default()));
        Arc::clone(attachment).downcast().ok()
    }

    /// Adds collateral and returns whether the store changed.
    ///
    /// Fails if the collateral does not chain to the trust anchor, is not valid at `now` or has a
    /// lower evaluation number than collateral that was added before. In the last case its
    /// revocation lists are still taken if they are newer.
    #[expect(clippy::needless_pass_by_value, reason = "the signature is released")]
    pub fn add(&self, collateral: Collateral, now: DateTime<Utc>) -> Result<bool, Refusal> {
        collateral.check_time(now)?;
        self.check(&collateral)?;
        let mut state = self.state_at(now);
        let has_new_lists = state.add_lists(collateral.lists());
        check_numbers(&collateral, state.floor(&collateral))?;
        Ok(state.add_own(&collateral) || has_new_lists)
    }

    /// Starts accepting collateral offered by peers.
    ///
    /// Peers can only forward collateral that the vendor signed. Their revocation lists apply at
    /// once. The rest applies only to families for which the program has added no valid collateral.
    /// For those, any peer can supply the vendor's latest release, which may mark previously
    /// accepted machines as out of date until that collateral expires.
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
            let mut state = self.state_at(now);
            if state.offers.len() >= MAX_OFFERS {
                state.offers.clear();
            }
            if !state.offers.insert(digest) {
                return Ok(false);
            }
        }
        let taken = self.take_offer(Collateral::from_object(json)?, now);
        if let Err(Refusal::CollateralFromTheFuture(_)) = taken {
            // The collateral is not valid yet but may be soon. Forget its hash, so that the next
            // offer of the same collateral is not ignored as a duplicate.
            self.state.lock().offers.remove(&digest);
        }
        taken
    }

    fn take_offer(&self, offer: Collateral, now: DateTime<Utc>) -> Result<bool, Refusal> {
        offer.check_time(now)?;
        self.check(&offer)?;
        let offer = offer.with_plain_chains(&self.anchor, now)?;
        let mut state = self.state_at(now);
        let has_new_lists = state.add_lists(offer.lists());
        Ok(state.add_offered(&offer)? || has_new_lists)
    }

    /// Verifies a quote like [`verify`](super::verify), using the newest collateral and caching successful
    /// results.
    pub fn judge(
        &self,
        quote: &Quote,
        now: DateTime<Utc>,
        requirements: &Requirements,
    ) -> Result<Claims, Refusal> {
        let key = requirements.signature().derive(quote.as_bytes());
        let (known, version) = {
            let state = self.state_at(now);
            (state.verdicts.get(&key).cloned(), state.version)
        };
        if let Some((since, claims)) = known
            && (since..=claims.until).contains(&now)
        {
            return Ok(claims);
        }
        let (held, collateral) = self.held(quote, now)?;
        let history = || held.up_to_date_until(quote);
        let claims =
            verify_with_history(quote, &collateral, &self.anchor, now, requirements, history)?;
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

    /// Returns the collateral for the quote's processor, with the newest revocation lists.
    pub fn find(&self, quote: &Quote) -> Result<Arc<Collateral>, Refusal> {
        let now = self.state.lock().now;
        Ok(self.held(quote, now)?.1)
    }

    /// Returns when the store's collateral for `family` expires, or `None` if it has none.
    pub fn ends(&self, family: Family) -> Option<DateTime<Utc>> {
        let state = self.state.lock();
        let all = state.families.values().flat_map(Held::current);
        let of_family = all.filter(|one| one.processors() == family);
        of_family.map(|one| one.ends()).max()
    }

    /// Returns the collateral that is used for each family.
    pub fn all(&self) -> Vec<Arc<Collateral>> {
        let state = self.state.lock();
        let all = state.families.values();
        all.filter_map(|held| held.in_force(state.now).cloned())
            .collect()
    }

    /// Serializes the collateral, the revocation lists, the highest evaluation numbers and the
    /// starts of grace periods as JSON, to be restored after a restart.
    pub fn save(&self) -> String {
        let state = self.state.lock();
        let all = || state.families.values();
        let json = |one: &Arc<Collateral>| one.to_json();
        let retired = all().flat_map(|held| &held.retired);
        let saved = Saved {
            seen: state.seen.clone(),
            collateral: all().flat_map(|held| &held.own).map(json).collect(),
            offered: all().flat_map(|held| &held.offered).map(json).collect(),
            retired: retired.map(|(at, old)| (*at, json(old))).collect(),
            lists: state.lists.all(),
        };
        serde_json::to_string(&saved).expect("serializing names and numbers cannot fail")
    }

    /// Merges the output of [`CollateralStore::save`] into the store. Expired collateral is not
    /// used, but its evaluation numbers and revocation lists still prevent rollback. On error the
    /// store is unchanged.
    pub fn restore(&self, saved: &str, now: DateTime<Utc>) -> Result<(), Refusal> {
        let saved: Saved = serde_json::from_str(strip_bom(saved))
            .map_err(|why| Refusal::Malformed(format!("saved collateral: {why}")))?;
        let (times, retired): (Vec<_>, Vec<_>) = saved.retired.into_iter().unzip();
        let [own, offered, retired] = [saved.collateral, saved.offered, retired].map(|all| {
            let read = |json: &String| {
                let collateral = Collateral::from_object(json.as_bytes())?;
                collateral.check_signatures(&self.anchor)?;
                Ok(collateral)
            };
            all.iter().map(read).collect::<Result<Vec<_>, Refusal>>()
        });
        let (mut own, mut offered, retired) = (own?, offered?, retired?);
        // Earlier versions also stored collateral for SGX, which verifies no quote.
        own.retain(|one| one.check_kind().is_ok());
        offered.retain(|one| one.check_kind().is_ok());
        (saved.lists.iter()).try_for_each(|list| list.check_signature(&self.anchor))?;

        let mut state = self.state_at(now);
        let lists = own.iter().chain(&offered).flat_map(Collateral::lists);
        state.add_lists(saved.lists.into_iter().chain(lists));
        for (name, number) in saved.seen {
            state.raise(name, number);
        }
        for (at, old) in times.into_iter().zip(retired) {
            state.held(&old).retire(Arc::new(old), at);
        }
        for one in own {
            let own = state.held(&one).own.as_ref().map(|own| own.numbers());
            let is_superseded = own.is_some_and(|own| one.numbers() < own);
            if now <= one.ends() && !is_superseded {
                state.add_own(&one);
            } else if own != Some(one.numbers()) {
                state.held(&one).retire(Arc::new(one), now);
            }
        }
        for one in offered.iter().filter(|one| now <= one.ends()) {
            // The only error is that the store already has a newer set.
            let _ = state.add_offered(one);
        }
        state.drop_superseded();
        state.changed();
        Ok(())
    }

    fn check(&self, collateral: &Collateral) -> Result<(), Refusal> {
        collateral.check_signatures(&self.anchor)?;
        collateral.check_kind()
    }

    /// Returns what is held for the quote's family, and the collateral that is in force.
    fn held(&self, quote: &Quote, now: DateTime<Utc>) -> Result<(Held, Arc<Collateral>), Refusal> {
        let (processor, authority) = quote.processor()?;
        let state = self.state.lock();
        let held = state.families.get(&(processor.fmspc, authority));
        let found = held.and_then(|held| Some((held.clone(), Arc::clone(held.in_force(now)?))));
        found.ok_or_else(|| Refusal::NoCollateral(hex::encode(processor.fmspc)))
    }

    /// Locks the state and sets its time.
    fn state_at(&self, now: DateTime<Utc>) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        let before = core::mem::replace(&mut state.now, now);
        let has_expired = |one: &Arc<Collateral>| (before..now).contains(&one.ends());
        if (state.families.values().flat_map(Held::current)).any(has_expired) {
            // Other collateral may be in force now, and offers that were too old may be welcome.
            state.offers.clear();
            state.changed();
        }
        state
    }
}

impl State {
    fn held(&mut self, collateral: &Collateral) -> &mut Held {
        self.families.entry(key(collateral)).or_default()
    }

    /// Returns the lowest numbers that collateral of this family may have.
    fn floor(&self, collateral: &Collateral) -> Numbers {
        let seen = |name: &str| self.seen.get(name).copied().unwrap_or_default();
        Numbers {
            levels: seen(&levels_name(collateral)),
            identity: seen(ENCLAVE),
        }
    }

    fn raise(&mut self, name: String, number: u64) {
        let seen = self.seen.entry(name).or_default();
        *seen = number.max(*seen);
    }

    /// Takes those of the verified lists that are new, and returns whether any is.
    fn add_lists(&mut self, lists: impl IntoIterator<Item = List>) -> bool {
        let mut is_new = false;
        for list in lists {
            is_new |= self.lists.add(list);
        }
        if is_new {
            for held in self.families.values_mut() {
                for one in held.own.iter_mut().chain(&mut held.offered) {
                    *one = Arc::new(self.lists.apply(one));
                }
            }
            self.changed();
        }
        is_new
    }

    fn add_own(&mut self, collateral: &Collateral) -> bool {
        let (new, now) = (Arc::new(self.lists.apply(collateral)), self.now);
        let is_new = self.held(collateral).add(new, now);
        if is_new {
            self.raise(levels_name(collateral), collateral.numbers().levels);
            self.raise(ENCLAVE.into(), collateral.numbers().identity);
            self.changed();
        }
        is_new
    }

    /// Takes an offer that is newer than what is held. It raises no lasting floor: Intel publishes
    /// a set months before it becomes the standard one, and may be asked for either meanwhile.
    fn add_offered(&mut self, offer: &Collateral) -> Result<bool, Refusal> {
        check_numbers(offer, self.floor(offer))?;
        let (new, now) = (Arc::new(self.lists.apply(offer)), self.now);
        let held = self.held(offer);
        let is_valid = |one: &&Arc<Collateral>| now <= one.ends();
        if let Some(offered) = held.offered.as_ref().filter(is_valid) {
            check_numbers(offer, offered.numbers())?;
        }
        if (held.current().filter(is_valid)).any(|one| one.rank() >= offer.rank()) {
            return Ok(false);
        }
        held.offered = Some(new);
        self.changed();
        Ok(true)
    }

    /// Reconciles collateral that was added before a restore with what was restored.
    fn drop_superseded(&mut self) {
        for held in self.families.values_mut() {
            let is_superseded = |one: &mut Arc<Collateral>| {
                let seen = self.seen.get(&levels_name(one));
                seen.is_some_and(|seen| one.numbers().levels < *seen)
            };
            held.offered.take_if(is_superseded);
            if let Some(old) = held.own.take_if(is_superseded) {
                held.retire(old, self.now);
            }
            let in_force = held.own.as_ref().map(|own| own.numbers());
            (held.retired).retain(|(_, old)| Some(old.numbers()) != in_force);
        }
    }

    fn changed(&mut self) {
        while self.families.len() > MAX_FAMILIES {
            let worth = |held: &Held| {
                let ends = held.current().map(|one| one.ends()).max();
                (held.own.is_some(), ends)
            };
            let least = self.families.iter().min_by_key(|(_, held)| worth(held));
            if let Some(least) = least.map(|(key, _)| key.clone()) {
                self.families.remove(&least);
            }
        }
        self.version += 1;
        self.verdicts.clear();
    }
}

fn key(collateral: &Collateral) -> Key {
    let (family, authority) = collateral.key();
    (*family, authority.clone())
}

/// Returns the key of a family's evaluation number in `State::seen`.
fn levels_name(collateral: &Collateral) -> String {
    format!("levels {}", collateral.family())
}

fn check_numbers(collateral: &Collateral, floor: Numbers) -> Result<(), Refusal> {
    let numbers = collateral.numbers();
    for (what, have, seen) in [
        ("levels", numbers.levels, floor.levels),
        ("quoting enclave", numbers.identity, floor.identity),
    ] {
        if have < seen {
            return Err(Refusal::CollateralRolledBack { what, have, seen });
        }
    }
    Ok(())
}
