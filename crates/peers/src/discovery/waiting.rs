//! Logs one warning when a wait for peers takes long, listing the missing and the known peers.
//!
//! ```text
//! producer   Waiting::for_consumers(&discovery, stream, online)   .begins() when a program waits
//! consumer   waiting::for_producers(&discovery, stream, online)   when it is made
//! caller     waiting::for_handlers(&discovery, function, online)  when it is made
//! group      waiting::for_members(&discovery, membership, ..)     when it is joined
//! ```
//!
//! Each function spawns a task, which stays silent if the wait is over within three seconds.

use {
    crate::{
        discovery::{Attempt, Catalog, Discovery},
        peer::{Difference, Membership, PeerEntry},
        primitives::Datum,
        transport::Audience,
        util::{
            FunctionId, StreamId, Unlogged,
            inspection::report::{Report, Subject, WaitReport},
        },
    },
    mosaik_primitives::{ShortFmtExt, stable_type_name},
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::{Arc, Once},
        time::Duration,
    },
    tokio::sync::watch,
};

const WARNING_DELAY: Duration = Duration::from_secs(3);
/// Maximum number of streams, and of failed attempts, listed in one warning.
const MAX_LISTED: usize = 8;
/// Maximum number of waits in a report. Describing one takes a pass over the catalog.
const MAX_REPORTED: usize = 64;
/// Separates the item type from the declared name, in the name of a stream that has no stated id.
pub const DECLARED_AS: &str = " as ";

/// Warns on standard error, because a program that lacks its network key would otherwise wait
/// silently for other machines.
static ALONE: Unlogged = Unlogged::new();

#[derive(Clone, Copy, Debug)]
pub enum Need {
    Consumers(StreamId),
    Producers(StreamId),
    Handlers(FunctionId),
    Members(Membership),
}

impl Need {
    /// Describes the known peers, and why they do not meet this need.
    pub fn findings(self, discovery: &Discovery) -> String {
        findings(&discovery.catalog(), self) + &circumstances(discovery)
    }

    /// Adds a wait that has lasted `for_ms` to a report.
    pub fn report(
        self,
        discovery: &Discovery,
        subject: &Subject,
        for_ms: u64,
        report: &mut Report,
    ) {
        if report.waits.len() >= MAX_REPORTED {
            return;
        }
        let wanted = match self {
            Self::Consumers(_) => "consumers",
            Self::Producers(_) => "producers",
            Self::Handlers(_) => "handlers",
            Self::Members(_) => "members",
        };
        report.waits.push(WaitReport {
            wanted: wanted.to_owned(),
            subject: subject.clone(),
            detail: self.findings(discovery),
            for_ms,
        });
    }
}

/// Warns about missing consumers, but only once the application waits for them. Producing without
/// consumers is otherwise normal.
#[derive(Clone, Debug)]
pub struct Waiting(Arc<Waits>);

#[derive(Debug)]
struct Waits {
    begun: Once,
    discovery: Discovery,
    stream: StreamId,
    online: watch::Receiver<bool>,
}

impl Waiting {
    /// Prepares the warning for a producer. `online` reports whether it has enough consumers.
    pub fn for_consumers(
        discovery: &Discovery,
        stream: StreamId,
        online: watch::Receiver<bool>,
    ) -> Self {
        Self(Arc::new(Waits {
            begun: Once::new(),
            discovery: discovery.clone(),
            stream,
            online,
        }))
    }

    /// Starts the warning timer if the producer is offline.
    pub fn begins(&self) {
        let Waits {
            begun,
            discovery,
            stream,
            online,
        } = &*self.0;
        if !*online.borrow() {
            begun.call_once(|| explain(discovery, Need::Consumers(*stream), online.clone()));
        }
    }
}

/// Publishes the name of a stream whose id is derived from the type `D`. Returns whether it is.
pub fn name_by_type<D: Datum>(discovery: &Discovery, stream: &StreamId) -> bool {
    let of_type = &*stable_type_name::<D>();
    if *stream == D::derived_stream_id() {
        discovery.name_stream(of_type);
        return true;
    }
    let declared = stream.name().filter(|name| item_type(name) == of_type);
    declared
        .inspect(|name| discovery.name_stream(name))
        .is_some()
}

/// Returns the item type in the name of a stream that has no stated id.
fn item_type(name: &str) -> &str {
    name.rsplit_once(DECLARED_AS).map_or(name, |(item, _)| item)
}

/// Warns if a new consumer finds only producers of its type that are declared under other names.
pub fn among_streams_of_its_type(discovery: &Discovery, stream: StreamId) {
    if tokio::runtime::Handle::try_current().is_err() {
        return;
    }
    let catalog = discovery.catalog_watch();
    discovery.tasks().spawn(async move {
        tokio::time::sleep(WARNING_DELAY).await;
        let catalog = catalog.borrow().clone();
        let need = Need::Producers(stream);
        let is_waiting = catalog.local().consumers_of(&stream) != Some(0)
            && !catalog.peers().any(|peer| peer.streams().contains(&stream));
        if is_waiting && !of_the_same_type(&catalog, need).is_empty() {
            warn!("{}", explanation(&catalog, need));
        }
    });
}

/// Names the streams that have the type of the needed one, but another id.
fn of_the_same_type(catalog: &Catalog, need: Need) -> String {
    let (Need::Consumers(stream) | Need::Producers(stream)) = need else {
        return String::new();
    };
    let Some(own) = stream.name() else {
        return String::new();
    };
    let mut names = BTreeSet::new();
    for peer in catalog.peers() {
        let has_other_end = |name: &&str| {
            let other = StreamId::hash(name.as_bytes());
            match need {
                Need::Consumers(_) => peer.consumers_of(&other) != Some(0),
                _ => peer.streams().contains(&other),
            }
        };
        let is_similar = |name: &&str| **name != *own && item_type(name) == item_type(&own);
        names.extend(peer.stream_names().filter(is_similar).filter(has_other_end));
    }
    if names.is_empty() {
        return String::new();
    }
    let names: Vec<_> = names.into_iter().take(MAX_LISTED).collect();
    format!(
        "; streams of the same type with other ids: `{}` (ends meet only if they state the same \
         id, or are declared under the same name)",
        names.join("`, `")
    )
}

/// Warns if a new consumer does not come online in time.
pub fn for_producers(discovery: &Discovery, stream: StreamId, online: watch::Receiver<bool>) {
    // By default, a consumer is online without any producer. Waiting for one is normal, unless the
    // node has the default reach and finds no peer at all. The tool has its own message, and mutes
    // this log target.
    if discovery.has_default_reach() && tokio::runtime::Handle::try_current().is_ok() {
        let (own, state) = (discovery.clone(), online.clone());
        // An offline consumer gets the other warning.
        let is_online = move || *state.borrow();
        discovery.tasks().spawn(async move {
            let mut catalog = own.catalog_watch();
            let found = catalog.wait_for(|known| known.peers_count() > 0);
            if tokio::time::timeout(WARNING_DELAY, found).await.is_err() && is_online() {
                let seen =
                    explanation(&own.catalog(), Need::Producers(stream)) + &circumstances(&own);
                tracing::warn!(target: "mosaik::discovery::alone", "{seen}");
                ALONE.tell(seen);
            }
        });
    }
    explain(discovery, Need::Producers(stream), online);
}

/// Warns if a new caller does not come online in time.
pub fn for_handlers(discovery: &Discovery, function: FunctionId, online: watch::Receiver<bool>) {
    explain(discovery, Need::Handlers(function), online);
}

/// Warns if a group is still forming shortly after `usual`, the time that forming normally takes.
pub fn for_members<T: Send + Sync + 'static>(
    discovery: &Discovery,
    membership: Membership,
    usual: Duration,
    state: watch::Receiver<T>,
    is_formed: fn(&T) -> bool,
    is_forming: impl FnOnce() -> bool + Send + 'static,
) {
    let need = move || is_forming().then_some(Need::Members(membership));
    explain_if(discovery, need, WARNING_DELAY + usual, state, is_formed);
}

/// Logs a warning about `need` unless `online` becomes true within [`WARNING_DELAY`].
fn explain(discovery: &Discovery, need: Need, online: watch::Receiver<bool>) {
    let need = move || Some(need);
    explain_if(discovery, need, WARNING_DELAY, online, |online| *online);
}

/// Waits up to `delay` for `state` to satisfy `is_met`. On timeout, calls `need` to learn what is
/// missing, and logs a warning if it returns `Some`.
fn explain_if<T: Send + Sync + 'static>(
    discovery: &Discovery,
    need: impl FnOnce() -> Option<Need> + Send + 'static,
    delay: Duration,
    mut state: watch::Receiver<T>,
    is_met: fn(&T) -> bool,
) {
    // The application may wait outside a runtime, where no task can be spawned.
    if is_met(&state.borrow()) || tokio::runtime::Handle::try_current().is_err() {
        return;
    }
    let catalog = discovery.catalog_watch();
    let (tasks, discovery) = (discovery.tasks().clone(), discovery.clone());
    tasks.spawn(async move {
        // The wait also ends, without a warning, if the sender of `state` is dropped.
        let met = state.wait_for(is_met);
        if tokio::time::timeout(delay, met).await.is_err()
            && let Some(need) = need()
        {
            let mut seen = explanation(&catalog.borrow(), need);
            seen += &circumstances(&discovery);
            warn!("{seen}");
            if discovery.has_default_reach() && discovery.catalog().peers_count() == 0 {
                ALONE.tell(seen);
            }
        }
    });
}

/// Describes the missing peers and the known ones.
pub fn explanation(catalog: &Catalog, need: Need) -> String {
    // The program may have named its own stream at run time, which the catalog does not show.
    let own = |stream: StreamId| match stream.name() {
        Some(text) => format!("`{text}`"),
        None => name(catalog, &stream),
    };
    let missing = match need {
        Need::Consumers(stream) => format!("waiting for consumers of {}: ", own(stream)),
        Need::Producers(stream) => format!("waiting for producers of {}: ", own(stream)),
        Need::Handlers(function) => {
            format!(
                "waiting for handlers of function {}: ",
                Subject::of(function).label()
            )
        }
        Need::Members(group) => format!(
            "waiting for members of a group that needs {} to form: ",
            group.min_voters
        ),
    };
    missing + &findings(catalog, need)
}

/// Explains a wait for something that only this node offers.
fn only_here(catalog: &Catalog, need: Need) -> Option<&'static str> {
    let is_only_here = |offers: &dyn Fn(&PeerEntry) -> bool| {
        offers(catalog.local()) && !catalog.peers().any(offers)
    };
    match need {
        Need::Producers(stream) => is_only_here(&|node| node.streams().contains(&stream))
            .then_some("the only producer is on this node, and a stream connects only different nodes; "),
        Need::Consumers(stream) => (catalog.local().consumers_of(&stream) > Some(0) && catalog.wanting(stream).count() == 0)
            .then_some("the only consumer is on this node, and a stream connects only different nodes; "),
        Need::Handlers(function) => is_only_here(&|node| node.functions().contains(&function))
            .then_some("the only handler is on this node, and a caller uses it only with `include_local`, and if each admits the other; "),
        Need::Members(_) => None,
    }
}

fn findings(catalog: &Catalog, need: Need) -> String {
    let here = only_here(catalog, need).unwrap_or_default();
    if catalog.peers_count() == 0 {
        return format!(
            "{here}no peers were found (do all nodes use the same network name, and can they reach \
             each other?)"
        );
    }
    let peers = match need {
        Need::Consumers(stream) => consumers(catalog, stream),
        Need::Producers(stream) => producers(catalog, stream),
        Need::Handlers(function) => handlers(catalog, &function),
        Need::Members(group) => members(catalog, &group),
    };
    format!("{here}{peers}{}", of_the_same_type(catalog, need))
}

/// Describes the failed connections and, for a node that has no peer or admits only its user, how far the node looks.
fn circumstances(discovery: &Discovery) -> String {
    let obstacles = obstacles(&discovery.attempts());
    if discovery.catalog().peers_count() > 0 && discovery.audience() != Audience::ThisUser {
        return obstacles;
    }
    format!("{obstacles}; {}", discovery.reach())
}

/// Describes why connecting to discovered peers failed.
fn obstacles(attempts: &[Attempt]) -> String {
    let failed = attempts.iter().filter_map(|attempt| {
        let obstacle = attempt.obstacle.as_ref()?;
        Some(format!(
            "; failed to connect to {}: {obstacle}",
            attempt.address.id.fmt_short()
        ))
    });
    failed.take(MAX_LISTED).collect()
}

fn consumers(catalog: &Catalog, stream: StreamId) -> String {
    let others = catalog.peers_count();
    match catalog.wanting(stream).count() {
        0 => format!("{}, none of which consumes it", found(others)),
        some => format!(
            "{some} of {others} peers may consume it, but are not subscribed \
             (check the item types, grants, tickets, `require` and `online_when`)"
        ),
    }
}

fn producers(catalog: &Catalog, stream: StreamId) -> String {
    let others = catalog.peers_count();
    let produce = |peer: &&PeerEntry| peer.streams().contains(&stream);
    let some = catalog.peers().filter(produce).count();
    if some > 0 {
        return format!(
            "{some} of {others} peers produce it, but this consumer is not subscribed \
             (check the item types, grants, tickets, `require` and `online_when`)"
        );
    }
    let none = format!("{}, none of which produces it", found(others));
    let produced: BTreeSet<&StreamId> = catalog.peers().flat_map(PeerEntry::streams).collect();
    if produced.is_empty() {
        return none;
    }
    let names = produced.iter().take(MAX_LISTED).map(|id| name(catalog, id));
    let names = names.collect::<Vec<_>>().join(", ");
    match produced.len().saturating_sub(MAX_LISTED) {
        0 => format!("{none}; they produce {names}"),
        more => format!("{none}; they produce {names} and {more} more"),
    }
}

fn handlers(catalog: &Catalog, function: &FunctionId) -> String {
    let others = catalog.peers_count();
    let answer = |peer: &&PeerEntry| peer.functions().contains(function);
    match catalog.peers().filter(answer).count() {
        0 => format!(
            "{}, none of which serves it (check the name, the types and the required tickets)",
            found(others)
        ),
        some => format!(
            "{some} of {others} peers serve it, but this caller is offline (check the grants, tickets, \
             `require` and `online_when`)"
        ),
    }
}

fn members(catalog: &Catalog, group: &Membership) -> String {
    let others = catalog.peers_count();
    let mut members = 0;
    let mut different: BTreeMap<Difference, usize> = BTreeMap::new();
    for peer in catalog.peers() {
        let differences: BTreeSet<_> = peer.memberships().map(|of| group.difference(of)).collect();
        if differences.contains(&None) {
            members += 1;
        } else if let Some(Some(nearest)) = differences.first() {
            *different.entry(*nearest).or_default() += 1;
        }
    }
    let (min, max) = (group.min_voters, group.max_voters);
    let mut parts = vec![format!("{}, {members} in this group", found(others))];
    for (difference, peers) in different {
        parts.push(match difference {
            Difference::Voters(their_min, their_max) => format!(
                "{peers} with the same key but min_voters {their_min} and max_voters {their_max}, \
                 while this node has {min} and {max}"
            ),
            Difference::Machine => format!("{peers} with the same key but another state machine"),
            Difference::Settings => format!(
                "{peers} with the same key but other heartbeats, panic policy or ticket validators"
            ),
            Difference::Key => format!("{peers} with another group key"),
        });
    }
    parts.join("; ")
}

fn found(others: usize) -> String {
    if others == 1 {
        "found 1 peer".to_owned()
    } else {
        format!("found {others} peers")
    }
}

fn name(catalog: &Catalog, stream: &StreamId) -> String {
    let named = catalog.iter().find_map(|entry| entry.stream_name(stream));
    named.map_or_else(|| stream.short().to_string(), |name| format!("`{name}`"))
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::util::NetworkId,
        iroh::{EndpointAddr, SecretKey},
    };

    fn entry(n: u8) -> PeerEntry {
        let peer = SecretKey::from_bytes(&[n; 32]).public();
        PeerEntry::starting_now(NetworkId::from("net"), EndpointAddr::new(peer))
    }

    fn catalog_with(others: impl IntoIterator<Item = PeerEntry>) -> Catalog {
        let local = entry(0).sign(&SecretKey::from_bytes(&[0; 32])).unwrap();
        let mut catalog = Catalog::new(Arc::new(local));
        for other in others {
            catalog.put_unsigned(Arc::new(other)).unwrap();
        }
        catalog
    }

    // Guarantees: D1
    #[test]
    fn message_describes_the_peers_that_were_found() {
        let stream = StreamId::from("readings");
        let need = Need::Producers(stream);
        let nobody = explanation(&catalog_with([]), need);
        assert!(nobody.contains("no peers were found"), "{nobody}");

        let other = entry(1).add_streams("reading").naming_stream("reading");
        let unnamed = entry(2).add_streams("x");
        let others = explanation(&catalog_with([other, unnamed]), need);
        assert!(others.contains("found 2 peers, none"), "{others}");
        assert!(others.contains("they produce `reading`") || others.contains(", `reading`"));
        assert!(others.contains(&StreamId::from("x").short().to_string()));

        let there = explanation(&catalog_with([entry(1).add_streams(stream)]), need);
        assert!(there.contains("1 of 1 peers produce it"), "{there}");
        let function = FunctionId::from("f");
        let nobody = explanation(&catalog_with([entry(1)]), Need::Handlers(function));
        assert!(nobody.contains("none of which serves it"), "{nobody}");
        let there = explanation(&catalog_with([entry(1)]), Need::Consumers(stream));
        assert!(there.contains("none of which consumes it"), "{there}");
    }
}
