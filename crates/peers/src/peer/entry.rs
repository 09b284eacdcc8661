//! [`PeerEntry`]: what a peer publishes about itself.

use {
    crate::{
        peer::{
            Error, Life, PeerEntryVersion, SignedPeerEntry, Ticket, TicketClass,
            consumed::Consumed,
            membership::{Membership, Memberships, Observed},
            names::Names,
            version::{date, unix_micros},
        },
        primitives::IntoIterOrSingle,
        util::{FunctionId, GroupId, NetworkId, PeerId, StreamId},
    },
    chrono::{DateTime, Utc},
    iroh::{EndpointAddr, SecretKey},
    mosaik_primitives::{Digest, Tag, UniqueId, codec},
    mosaik_protocol::catalog::Topic,
    semver::Version,
    serde::{Deserialize, Deserializer, Serialize, Serializer},
    std::{
        collections::{BTreeMap, BTreeSet},
        time::Duration,
    },
};

/// What a peer publishes about itself: its addresses, what it offers, and its tickets.
///
/// An entry alone proves nothing; a [`SignedPeerEntry`] proves that the peer itself made it. To
/// change an entry in a catalog, take it out, change it, sign it and feed it back. Every change
/// that has an effect creates a new version. [`Discovery`](crate::discovery::Discovery) does all this for the
/// local peer.
///
/// An entry is at most `Limits::entry_bytes` long, encoded and signed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeerEntry {
    network_id: NetworkId,
    protocol_version: Version,
    address: EndpointAddr,
    version: PeerEntryVersion,
    tags: BTreeSet<Tag>,
    streams: BTreeSet<StreamId>,
    functions: BTreeSet<FunctionId>,
    groups: BTreeSet<GroupId>,
    #[serde(
        serialize_with = "tickets_to_list",
        deserialize_with = "tickets_from_list"
    )]
    tickets: BTreeMap<UniqueId, Ticket>,
    // `serde(default)` lets entries that were serialized without these fields still be decoded.
    #[serde(default)]
    consumed: Consumed,
    #[serde(default)]
    stream_names: Names,
    #[serde(default)]
    memberships: Memberships,
    #[serde(default)]
    observed: Observed,
    #[serde(default)]
    life: Life,
    #[serde(default)]
    other_life: Option<Life>,
    #[serde(default)]
    times: Option<Times>,
}

/// When a peer started and last updated its entry, by its own clock. Both times are
/// normally read from the entry's version. After a clock jump they are stored here instead,
/// because the version must never decrease and so cannot follow the clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Times {
    started_ms: u64,
    updated_ms: u64,
}

/// Serializes tickets without their ids, which are recomputed on decoding.
fn tickets_to_list<S: Serializer>(
    tickets: &BTreeMap<UniqueId, Ticket>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(tickets.values())
}

fn tickets_from_list<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<UniqueId, Ticket>, D::Error> {
    let tickets = Vec::<Ticket>::deserialize(deserializer)?;
    Ok(tickets
        .into_iter()
        .map(|ticket| (ticket.id(), ticket))
        .collect())
}

impl PeerEntry {
    /// The id of the peer that this entry describes.
    pub const fn id(&self) -> &PeerId {
        &self.address.id
    }

    /// The network the peer belongs to.
    pub const fn network_id(&self) -> &NetworkId {
        &self.network_id
    }

    /// The version of mosaik that the peer runs.
    pub const fn protocol_version(&self) -> &Version {
        &self.protocol_version
    }

    /// Where the peer can be reached.
    pub const fn address(&self) -> &EndpointAddr {
        &self.address
    }

    /// The peer's tags.
    pub const fn tags(&self) -> &BTreeSet<Tag> {
        &self.tags
    }

    /// Returns whether the peer has this tag, as in `peer.has_tag("solver")`.
    pub fn has_tag(&self, tag: impl Into<Tag>) -> bool {
        self.tags.contains(&tag.into())
    }

    /// The streams the peer produces.
    pub const fn streams(&self) -> &BTreeSet<StreamId> {
        &self.streams
    }

    /// The name of a stream, if the peer published the text from which the stream's id was derived.
    pub fn stream_name(&self, stream: &StreamId) -> Option<&str> {
        self.stream_names.of(stream)
    }

    /// Returns a topic for each of the peer's streams, functions, groups and tags. In a large
    /// network, discovery uses shared topics to choose which peers a node keeps track of.
    pub(crate) fn topics(&self) -> Vec<Topic> {
        let ids = self.streams.iter().chain(&self.functions);
        let ids = ids.chain(&self.groups).chain(&self.tags);
        ids.map(Topic::from).chain(self.consumed.topics()).collect()
    }

    /// Returns whether the peer has no stream, function, group or consumer.
    pub(crate) fn is_idle(&self) -> bool {
        self.streams.is_empty()
            && self.functions.is_empty()
            && self.groups.is_empty()
            && matches!(&self.consumed, Consumed::Listed(streams) if streams.is_empty())
    }

    /// The functions that the peer serves.
    pub const fn functions(&self) -> &BTreeSet<FunctionId> {
        &self.functions
    }

    /// The groups that the peer has joined.
    pub const fn groups(&self) -> &BTreeSet<GroupId> {
        &self.groups
    }

    /// The peer's tickets, by [`Ticket::id`].
    pub const fn tickets(&self) -> &BTreeMap<UniqueId, Ticket> {
        &self.tickets
    }

    /// The tickets of one class.
    pub fn tickets_of(&self, class: UniqueId) -> impl Iterator<Item = &Ticket> {
        self.tickets
            .values()
            .filter(move |ticket| ticket.class == class)
    }

    /// The tickets of one class whose data `validator` accepts.
    pub fn valid_tickets(
        &self,
        class: UniqueId,
        validator: impl Fn(&[u8]) -> bool,
    ) -> impl Iterator<Item = &Ticket> {
        self.tickets_of(class)
            .filter(move |ticket| validator(ticket.data()))
    }

    /// Whether `validator` accepts any ticket of the class.
    pub fn has_valid_ticket(&self, class: UniqueId, validator: impl Fn(&[u8]) -> bool) -> bool {
        self.valid_tickets(class, validator).next().is_some()
    }

    /// The version of this entry.
    pub const fn update_version(&self) -> PeerEntryVersion {
        self.version
    }

    /// When the entry last changed, according to the peer's clock.
    pub fn updated_at(&self) -> DateTime<Utc> {
        let times = self.times.map(|times| date(times.updated_ms));
        times.unwrap_or_else(|| self.version.updated_at())
    }

    /// When the entry last changed, in milliseconds since the Unix epoch.
    pub(crate) fn updated_ms(&self) -> u64 {
        let version = self.version.updated_us() / 1_000;
        self.times.map_or(version, |times| times.updated_ms)
    }

    /// When the peer started, according to its own clock.
    pub fn started_at(&self) -> DateTime<Utc> {
        date(self.started_ms())
    }

    fn started_ms(&self) -> u64 {
        let version = self.version.started_ms();
        self.times.map_or(version, |times| times.started_ms)
    }

    /// Time since the peer started. Zero if the peer's clock is ahead of the local one.
    pub fn uptime(&self) -> Duration {
        (Utc::now() - self.started_at())
            .to_std()
            .unwrap_or_default()
    }

    /// The BLAKE3 hash of the encoded entry. Equal digests mean equal entries, including the
    /// version.
    pub fn digest(&self) -> blake3::Hash {
        blake3::hash(&self.encode())
    }

    pub(crate) fn entry_digest(&self) -> Digest {
        Digest::from(self.digest())
    }

    /// Returns the canonical encoding of the entry. Its hash is what the peer signs.
    pub(crate) fn encode(&self) -> bytes::Bytes {
        codec::try_serialize(self).expect("an entry in memory always encodes")
    }

    /// Whether this is a later version than `other`. Entries of different peers cannot be compared,
    /// and give `false`.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        self.id() == other.id() && self.version > other.version
    }

    /// Changes the peer's address. Fails if the address belongs to another peer.
    pub fn update_address(mut self, address: EndpointAddr) -> Result<Self, Error> {
        if address.id != self.address.id {
            return Err(Error::PeerIdChanged(self.address.id, address.id));
        }
        let changed = self.address != address;
        self.address = address;
        Ok(self.changed_if(changed))
    }

    /// Adds streams that the peer produces.
    #[must_use]
    pub fn add_streams<V>(mut self, streams: impl IntoIterOrSingle<StreamId, V>) -> Self {
        let changed = insert_all(&mut self.streams, streams);
        self.changed_if(changed)
    }

    /// Removes streams.
    #[must_use]
    pub fn remove_streams<V>(mut self, streams: impl IntoIterOrSingle<StreamId, V>) -> Self {
        let changed = remove_all(&mut self.streams, streams);
        self.changed_if(changed)
    }

    #[must_use]
    pub(crate) fn consuming(mut self, consumed: Consumed) -> Self {
        let changed = self.consumed != consumed;
        self.consumed = consumed;
        self.changed_if(changed)
    }

    /// Publishes the text from which a stream's id was derived, so that peers can display it.
    #[must_use]
    pub(crate) fn naming_stream(mut self, name: &str) -> Self {
        let (streams, consumed) = (&self.streams, &self.consumed);
        let is_used = |id: &StreamId| streams.contains(id) || consumed.consumers_of(id) != Some(0);
        let changed = self.stream_names.add(name, is_used);
        self.changed_if(changed)
    }

    /// Returns the incarnation of the node that created this entry. Each restart has a new one.
    pub(crate) const fn life(&self) -> Life {
        self.life
    }

    /// Returns the incarnation of another process that the peer saw using its key, if any.
    pub(crate) const fn other_life(&self) -> Option<Life> {
        self.other_life
    }

    /// Records that this node has seen another process, `other`, use its key.
    #[must_use]
    pub(crate) fn naming_incarnation(mut self, other: Life) -> Self {
        let changed = self.other_life != Some(other);
        self.other_life = Some(other);
        self.changed_if(changed)
    }

    #[cfg(test)]
    pub(crate) const fn with_incarnation(mut self, life: Life) -> Self {
        self.life = life;
        self
    }

    /// Adds functions that the peer serves.
    #[must_use]
    pub fn add_functions<V>(mut self, functions: impl IntoIterOrSingle<FunctionId, V>) -> Self {
        let changed = insert_all(&mut self.functions, functions);
        self.changed_if(changed)
    }

    /// Removes functions.
    #[must_use]
    pub fn remove_functions<V>(mut self, functions: impl IntoIterOrSingle<FunctionId, V>) -> Self {
        let changed = remove_all(&mut self.functions, functions);
        self.changed_if(changed)
    }

    /// Adds groups that the peer has joined.
    #[must_use]
    pub fn add_groups<V>(mut self, groups: impl IntoIterOrSingle<GroupId, V>) -> Self {
        let changed = insert_all(&mut self.groups, groups);
        self.changed_if(changed)
    }

    /// Removes groups.
    #[must_use]
    pub fn remove_groups<V>(mut self, groups: impl IntoIterOrSingle<GroupId, V>) -> Self {
        let changed = remove_all(&mut self.groups, groups);
        self.changed_if(changed)
    }

    /// Adds tags.
    #[must_use]
    pub fn add_tags<V>(mut self, tags: impl IntoIterOrSingle<Tag, V>) -> Self {
        let changed = insert_all(&mut self.tags, tags);
        self.changed_if(changed)
    }

    /// Removes tags.
    #[must_use]
    pub fn remove_tags<V>(mut self, tags: impl IntoIterOrSingle<Tag, V>) -> Self {
        let changed = remove_all(&mut self.tags, tags);
        self.changed_if(changed)
    }

    /// Adds a ticket, unless the entry already has it.
    #[must_use]
    pub fn add_ticket(mut self, ticket: Ticket) -> Self {
        let changed = self.tickets.insert(ticket.id(), ticket).is_none();
        self.changed_if(changed)
    }

    /// Removes a ticket.
    #[must_use]
    pub fn remove_ticket(mut self, ticket_id: UniqueId) -> Self {
        let changed = self.tickets.remove(&ticket_id).is_some();
        self.changed_if(changed)
    }

    /// Removes all tickets of a class.
    #[must_use]
    pub fn remove_tickets_of(mut self, class: TicketClass) -> Self {
        let before = self.tickets.len();
        self.tickets.retain(|_, ticket| ticket.class != class);
        let changed = self.tickets.len() != before;
        self.changed_if(changed)
    }

    /// Signs the entry. `secret` must be the peer's own key.
    pub fn sign(self, secret: &SecretKey) -> Result<SignedPeerEntry, Error> {
        SignedPeerEntry::sign(self, secret)
    }

    #[cfg(test)]
    pub(crate) fn dated(mut self, unix_us: u64) -> Self {
        self.version = PeerEntryVersion::from_parts(unix_us / 1_000, unix_us);
        self
    }

    /// Applies the changes that a program made to `edited`, a copy of this entry. The copy may
    /// predate streams, functions or groups that are open, so none is removed.
    pub(crate) fn adopting(mut self, edited: &Self) -> Self {
        self.tags.clone_from(&edited.tags);
        self.tickets.clone_from(&edited.tickets);
        self.streams.extend(&edited.streams);
        self.functions.extend(&edited.functions);
        self.groups.extend(&edited.groups);
        self.succeeding(edited.version)
    }

    /// Gives the entry a version that supersedes `version`.
    pub(crate) fn succeeding(self, version: PeerEntryVersion) -> Self {
        let started_ms = self.started_ms();
        self.renumbered(version, started_ms)
    }

    /// Creates a new version after the wall clock has jumped. `started_ms` is the peer's start
    /// time in Unix milliseconds, recalculated for the clock's new setting.
    pub(crate) fn redated(self, started_ms: u64) -> Self {
        let version = self.version;
        self.renumbered(version, started_ms)
    }

    fn changed_if(self, changed: bool) -> Self {
        if changed {
            let version = self.version;
            self.succeeding(version)
        } else {
            self
        }
    }

    fn renumbered(mut self, last: PeerEntryVersion, started_ms: u64) -> Self {
        let now_us = unix_micros();
        self.version = last.next(now_us);
        let times = Times {
            started_ms,
            updated_ms: now_us / 1_000,
        };
        let derived = Times {
            started_ms: self.version.started_ms(),
            updated_ms: self.version.updated_us() / 1_000,
        };
        self.times = (times != derived).then_some(times);
        self
    }
}

#[doc(hidden)]
impl PeerEntry {
    pub fn starting_now(network_id: NetworkId, address: EndpointAddr) -> Self {
        let protocol_version = Version::parse(env!("CARGO_PKG_VERSION"))
            .expect("the package version is a semantic version");
        Self {
            network_id,
            protocol_version,
            address,
            version: PeerEntryVersion::starting_now(),
            tags: BTreeSet::new(),
            streams: BTreeSet::new(),
            functions: BTreeSet::new(),
            groups: BTreeSet::new(),
            tickets: BTreeMap::new(),
            consumed: Consumed::default(),
            stream_names: Names::default(),
            memberships: Memberships::default(),
            observed: Observed::default(),
            life: Life::begin(),
            other_life: None,
            times: None,
        }
    }

    /// Returns all names that the peer published, including the descriptions of its collections.
    pub fn stream_names(&self) -> impl Iterator<Item = &str> {
        self.stream_names.iter()
    }

    /// Returns the stream's consumer count, or `None` if the peer has too many streams to list.
    pub fn consumers_of(&self, stream: &StreamId) -> Option<u32> {
        self.consumed.consumers_of(stream)
    }

    pub fn memberships(&self) -> impl Iterator<Item = &Membership> {
        self.memberships.of(&self.groups)
    }

    /// Adds a summary of a joined group's configuration, so that peers can diagnose mismatches.
    #[must_use]
    pub fn describing_group(mut self, membership: Membership) -> Self {
        let changed = self.memberships.add(membership, &self.groups);
        self.changed_if(changed)
    }

    pub fn observes(&self, group: &GroupId) -> bool {
        self.observed.contains(group)
    }

    #[must_use]
    pub fn observing(mut self, group: &GroupId, observes: bool) -> Self {
        let changed = self.observed.set(group, observes);
        self.changed_if(changed)
    }
}

fn insert_all<V>(set: &mut BTreeSet<Digest>, items: impl IntoIterOrSingle<Digest, V>) -> bool {
    let before = set.len();
    set.extend(items.iterator());
    set.len() != before
}

fn remove_all<V>(set: &mut BTreeSet<Digest>, items: impl IntoIterOrSingle<Digest, V>) -> bool {
    let before = set.len();
    for item in items.iterator() {
        set.remove(&item);
    }
    set.len() != before
}

impl AsRef<Self> for PeerEntry {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl From<&Self> for PeerEntry {
    fn from(entry: &Self) -> Self {
        entry.clone()
    }
}

crate::util::pinned::shapes!("peer entries": PeerEntry);

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            peer::consumed::Consumers,
            tickets::{Expiration, InvalidTicket, TicketValidator},
        },
        bytes::Bytes,
    };

    fn entry() -> PeerEntry {
        let peer = SecretKey::from_bytes(&[1; 32]).public();
        PeerEntry::starting_now(NetworkId::from("net"), EndpointAddr::new(peer))
    }

    /// A validator that takes a ticket's first byte as the hours for which it is valid. Three
    /// values are special: 0 means invalid, 1 means expired, and 255 means that it never expires.
    struct Hours(TicketClass);

    impl TicketValidator for Hours {
        fn class(&self) -> TicketClass {
            self.0
        }

        fn signature(&self) -> UniqueId {
            self.0
        }

        fn validate(&self, ticket: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
            match ticket.first() {
                Some(0) | None => Err(InvalidTicket),
                Some(255) => Ok(Expiration::Never),
                Some(1) => Ok(Expiration::already_expired()),
                Some(hours) => Ok(Expiration::in_n_hours(i64::from(*hours))),
            }
        }
    }

    fn ticket(class: &str, hours: u8) -> Ticket {
        Ticket::new(Digest::from(class), Bytes::from(vec![hours]))
    }

    #[test]
    fn only_effective_changes_bump_the_version() {
        let first = entry();
        let tagged = first.clone().add_tags("a");
        assert!(tagged.is_newer_than(&first));
        assert!(tagged.has_tag("a") && !tagged.has_tag("b"));
        assert_eq!(tagged.clone().add_tags(["a", "a"]), tagged);
        assert_eq!(tagged.clone().remove_tags("b"), tagged);
        assert_eq!(tagged.clone().remove_ticket(Digest::zero()), tagged);
        let without = tagged.clone().remove_tags(vec!["a"]);
        assert!(without.is_newer_than(&tagged) && without.tags().is_empty());
    }

    #[test]
    fn clock_adjustment_bumps_the_version_and_corrects_timestamps() {
        let now_ms = unix_micros() / 1_000;
        let hour_us = 3_600_000_000;
        let (an_hour_ago, minute_ago) = (now_ms - 3_600_000, now_ms - 60_000);
        for wrong in [unix_micros() + hour_us, unix_micros() - hour_us, 0] {
            let before = entry().dated(wrong);
            let after = before.clone().redated(minute_ago);
            assert!(after.is_newer_than(&before));
            assert!(after.updated_ms().abs_diff(now_ms) < 10_000);
            let minute = after.uptime().as_secs();
            assert!((60..70).contains(&minute), "{minute} s");
            // The corrected times survive the next change.
            let next = after.clone().add_tags("t");
            assert!(next.is_newer_than(&after) && next.updated_ms() >= after.updated_ms());
            assert_eq!(next.started_at(), after.started_at());
        }
        let right = entry().dated(an_hour_ago * 1_000).add_tags("t");
        assert_eq!(right.updated_at(), right.update_version().updated_at());
    }

    #[test]
    fn address_can_change_but_peer_id_cannot() {
        let moved = EndpointAddr::new(*entry().id()).with_ip_addr(([127, 0, 0, 1], 7).into());
        assert_eq!(
            *entry().update_address(moved.clone()).unwrap().address(),
            moved
        );
        let other = EndpointAddr::new(SecretKey::from_bytes(&[2; 32]).public());
        assert!(matches!(
            entry().update_address(other),
            Err(Error::PeerIdChanged(_, _))
        ));
    }

    #[test]
    fn each_validator_needs_one_valid_ticket_of_its_class() {
        let both: [Box<dyn TicketValidator>; 2] = [
            Box::new(Hours(Digest::from("a"))),
            Box::new(Hours(Digest::from("b"))),
        ];
        let entry = entry()
            .add_ticket(ticket("a", 0))
            .add_ticket(ticket("a", 3));
        assert!(entry.validate_tickets(&both).is_err());
        assert!(entry.validate_tickets(&both[..1]).is_ok());
        let entry = entry.add_ticket(ticket("b", 255));
        let Some(Expiration::At(end)) = entry.validate_tickets(&both).unwrap() else {
            panic!("the earliest expiration applies");
        };
        assert!(end <= Utc::now() + chrono::Duration::hours(3));
        let entry = entry.add_ticket(ticket("a", 255));
        assert_eq!(
            entry.validate_tickets(&both).unwrap(),
            Some(Expiration::Never)
        );
        assert_eq!(entry.validate_tickets(&both[..0]).unwrap(), None);
    }

    #[test]
    fn expired_ticket_fails_validation() {
        let entry = entry().add_ticket(ticket("a", 1));
        assert!(entry.validate_ticket(&Hours(Digest::from("a"))).is_err());
        assert!(entry.has_valid_ticket(Digest::from("a"), |data| data == [1]));
        assert!(!entry.has_valid_ticket(Digest::from("b"), |data| data == [1]));
    }

    #[test]
    fn tickets_are_removed_by_id_and_by_class() {
        let entry = entry()
            .add_ticket(ticket("a", 2))
            .add_ticket(ticket("a", 3))
            .add_ticket(ticket("b", 2));
        assert_eq!(entry.tickets_of(Digest::from("a")).count(), 2);
        let entry = entry.remove_ticket(ticket("a", 2).id());
        assert_eq!(entry.tickets().len(), 2);
        let entry = entry.remove_tickets_of(Digest::from("a"));
        assert_eq!(
            entry.tickets().values().collect::<Vec<_>>(),
            [&ticket("b", 2)]
        );
    }

    #[test]
    fn binary_and_text_encodings_round_trip() {
        let mut consumers = Consumers::default();
        consumers.open(Digest::from("c"));
        let entry = entry()
            .add_tags(["x", "y"])
            .add_streams("s")
            .add_functions("f")
            .add_groups("g")
            .add_ticket(ticket("a", 9))
            .naming_stream("s")
            .consuming(consumers.listed(false));
        let binary: PeerEntry = codec::deserialize(entry.encode()).unwrap();
        assert_eq!(binary, entry);
        assert_eq!(binary.digest(), entry.digest());
        let mut text = serde_json::to_value(&entry).unwrap();
        assert_eq!(PeerEntry::deserialize(&text).unwrap(), entry);

        // Simulate an entry saved before the consumer fields existed.
        let fields = text.as_object_mut().unwrap();
        assert!(fields.remove("consumed").is_some() && fields.remove("stream_names").is_some());
        let before = PeerEntry::deserialize(&text).unwrap();
        assert_eq!(before.streams(), entry.streams());
        assert_eq!(before.consumers_of(&Digest::from("c")), Some(0));
    }
}
