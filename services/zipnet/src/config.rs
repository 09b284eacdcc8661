//! [`Config`]: the settings that identify a deployment.

use {
    crate::Error,
    core::{mem, time::Duration},
    mosaik::{
        PeerId, SecretKey,
        deployments::{Access, Configuration, Fields, Instance},
        tickets::{
            EdDsa, EdDsaSigningKey, Expiration, Jwt, JwtTicketBuilder, Revocations, Ticket,
            TicketValidator,
        },
    },
    serde::{Deserialize, Serialize},
    std::borrow::Cow,
    zipnet_core::PublicKey,
};

/// The pace and size of rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Configuration)]
pub struct ShuffleWindow {
    /// The time from the start of one round to the start of the next.
    #[content(1)]
    pub round_period: Duration,
    /// Nothing is published while fewer clients take part. At least 2.
    #[content(2)]
    pub min_participants: u32,
    /// The number of clients that can take part at once, and of messages per round.
    #[content(3)]
    pub max_participants: u32,
    /// How long aggregators collect envelopes. Must be shorter than the period.
    #[content(4)]
    pub fold_deadline: Duration,
    /// How long a round waits for missing envelopes, and then again for the servers. At least the
    /// period. Clients whose envelopes take longer are left out.
    #[content(5)]
    pub round_deadline: Duration,
}

impl ShuffleWindow {
    /// A round every second, for 3 to 64 clients.
    pub const fn interactive() -> Self {
        Self {
            round_period: Duration::from_secs(1),
            min_participants: 3,
            max_participants: 64,
            fold_deadline: Duration::from_millis(400),
            round_deadline: Duration::from_secs(3),
        }
    }

    /// A round every 30 seconds, for 3 to 1,024 clients.
    pub const fn archival() -> Self {
        Self {
            round_period: Duration::from_secs(30),
            min_participants: 3,
            max_participants: 1024,
            fold_deadline: Duration::from_secs(10),
            round_deadline: Duration::from_secs(90),
        }
    }
}

/// A party of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Removes its pads from each round, and replicates the history.
    Server,
    /// XORs the clients' envelopes.
    Aggregator,
    /// Submits messages.
    Client,
    /// Reads messages.
    Reader,
}

impl Role {
    /// Returns the role's name in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Aggregator => "aggregator",
            Self::Client => "client",
            Self::Reader => "reader",
        }
    }

    /// Issues a JWT that admits `peer` in this role to deployments that list `issuer` for the role.
    pub fn ticket(self, issuer: &SecretKey, peer: &PeerId, until: Expiration) -> Ticket {
        let builder = JwtTicketBuilder::new(EdDsaSigningKey::from_bytes(issuer.to_bytes()));
        builder
            .audience(self.audience())
            .expires_at(until)
            .build(peer)
    }

    /// Returns the validator of this role's tickets from `issuers`, unless there are none.
    pub fn validator(self, issuers: &[PublicKey]) -> Option<Jwt> {
        let mut keys = issuers.iter().copied().map(EdDsa::new);
        let first = Jwt::with_key(keys.next()?);
        let validator = keys.fold(first, Jwt::add_key);
        Some(
            validator
                .allow_audience(self.audience())
                .allow_non_expiring(),
        )
    }

    fn audience(self) -> String {
        format!("zipnet {}", self.name())
    }
}

/// The settings of a deployment. All parties must use equal ones, or they do not meet.
///
/// Clients and readers refuse a configuration that pins neither the
/// [servers' keys](Config::with_servers) nor their [attestation](Config::require_ticket), because
/// anybody could pose as its committee. A demo can [opt out](Config::allow_unpinned_servers).
#[derive(Clone, Debug, Configuration)]
#[must_use]
pub struct Config {
    #[intent]
    pub(crate) instance: Instance,
    #[flatten(1)]
    pub(crate) settings: Settings,
    #[access(2)]
    server_tickets: Access,
    #[access(3)]
    aggregator_tickets: Access,
    #[access(4)]
    client_tickets: Access,
    #[access(5)]
    reader_tickets: Access,
    #[not_consensus("other parties cannot tell how often a client tries")]
    max_attempts: u32,
    #[not_consensus("other parties cannot tell how often a client tries")]
    allows_unsafe_resends: bool,
    #[not_consensus("decides only whether this process uses the deployment")]
    allows_unpinned_servers: bool,
    #[not_consensus("decides only where this process goes after the deployment has ended")]
    pub(crate) follows_successors: bool,
    #[not_consensus("decides only where this process goes after the deployment has ended")]
    pub(crate) successors: Vec<Config>,
    #[not_consensus("each node has its own lists, which change while it runs")]
    revocations: Vec<Revocations>,
    #[not_consensus("must equal the message type of `Untyped`, which is part of the id")]
    pub(crate) datum_in_file: Option<crate::DatumType>,
}

/// The part of a configuration that is plain data, and that a successor record can carry.
#[derive(Clone, Debug, Serialize, Deserialize, Configuration)]
pub(crate) struct Settings {
    #[nested(1)]
    pub(crate) window: ShuffleWindow,
    #[content(2)]
    pub(crate) init: [u8; 32],
    #[content(3)]
    pub(crate) servers: Cow<'static, [PublicKey]>,
    #[content(4)]
    pub(crate) committee_size: u32,
    /// With `None`, all servers.
    #[content(5)]
    pub(crate) min_servers: Option<u32>,
    #[content(6)]
    pub(crate) retention: u32,
    #[content(7)]
    aggregators: Cow<'static, [PublicKey]>,
    #[content(8)]
    client_issuers: Cow<'static, [PublicKey]>,
    #[content(9)]
    reader_issuers: Cow<'static, [PublicKey]>,
    /// A successor record has this after the rest, because stored records may end before it.
    #[flatten(10)]
    #[serde(skip)]
    pub(crate) safe_resends: SafeResends,
}

/// Is part of the id only when it is on, so that deployments without it keep their ids.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SafeResends(pub(crate) bool);

impl Configuration for SafeResends {
    const INSTANCES: usize = 0;

    fn describe(&self, fields: &mut Fields) {
        if self.0 {
            fields.content(1, "safe_resends", &true);
        }
    }
}

/// Assigns without dropping the old value, which a `const fn` cannot do.
const fn overwrite<T>(place: &mut T, value: T) {
    mem::forget(mem::replace(place, value));
}

impl Config {
    /// Starts with the interactive window, three servers and no access rules. New deployments should
    /// add [`Config::with_safe_resends`].
    pub const fn new(name: &'static str) -> Self {
        Self::of(Instance::new(name))
    }

    /// Like [`Config::new`], for a name that is known only at run time.
    pub fn named(name: impl Into<String>) -> Self {
        Self::of(Instance::named(name))
    }

    const fn of(instance: Instance) -> Self {
        Self {
            instance,
            settings: Settings {
                window: ShuffleWindow::interactive(),
                init: [0; 32],
                servers: Cow::Borrowed(&[]),
                committee_size: 3,
                min_servers: None,
                retention: 3600,
                aggregators: Cow::Borrowed(&[]),
                client_issuers: Cow::Borrowed(&[]),
                reader_issuers: Cow::Borrowed(&[]),
                safe_resends: SafeResends(false),
            },
            server_tickets: Access::OPEN,
            aggregator_tickets: Access::OPEN,
            client_tickets: Access::OPEN,
            reader_tickets: Access::OPEN,
            max_attempts: 32,
            allows_unsafe_resends: false,
            allows_unpinned_servers: false,
            follows_successors: true,
            successors: Vec::new(),
            revocations: Vec::new(),
            datum_in_file: None,
        }
    }

    /// Sets the pace and size of rounds. Default: [`ShuffleWindow::interactive`].
    pub const fn with_window(mut self, window: ShuffleWindow) -> Self {
        self.settings.window = window;
        self
    }

    /// Makes clients send a message again only if all servers of its round have signed that nobody can
    /// have read it. Otherwise the message ends as [`Outcome::Lost`](crate::Outcome::Lost).
    ///
    /// Without this, clients send each message only once. The setting is part of the
    /// id, so a running deployment gets it through a successor.
    pub const fn with_safe_resends(mut self) -> Self {
        self.settings.safe_resends = SafeResends(true);
        self
    }

    pub(crate) const fn has_safe_resends(&self) -> bool {
        self.settings.safe_resends.0
    }

    /// Lets this process send a message again although the deployment lacks
    /// [safe resends](Config::with_safe_resends). **An attacker that destroys a message can then identify
    /// its sender**, by watching when the message is sent again. This is not part of the id.
    pub const fn allow_unsafe_resends(mut self) -> Self {
        self.allows_unsafe_resends = true;
        self
    }

    /// Returns in how many rounds this process sends a message.
    pub(crate) const fn attempts(&self) -> u32 {
        if self.has_safe_resends() || self.allows_unsafe_resends {
            self.max_attempts
        } else {
            1
        }
    }

    /// Lets this process submit and read although the servers are not pinned, for a demo. **Anybody can
    /// then pose as the committee, identify senders and forge records.** This is not part of the id.
    pub const fn allow_unpinned_servers(mut self) -> Self {
        self.allows_unpinned_servers = true;
        self
    }

    /// Fails if a client or reader could not tell the committee from an impostor.
    pub(crate) fn check_servers_are_pinned(&self) -> Result<(), Error> {
        if self.access(Role::Server).is_open() && !self.allows_unpinned_servers {
            return Err(Error::UnpinnedServers);
        }
        Ok(())
    }

    /// Sets a public salt, which separates otherwise equal deployments. Default: zeros.
    pub const fn with_init(mut self, init: [u8; 32]) -> Self {
        self.settings.init = init;
        self
    }

    /// Pins the servers' Ed25519 public keys, and sets the size of the committee to their number.
    pub const fn with_servers(mut self, keys: &'static [PublicKey]) -> Self {
        self.settings.committee_size = keys.len() as u32;
        overwrite(&mut self.settings.servers, Cow::Borrowed(keys));
        self
    }

    /// Sets the number of servers of a committee whose keys are not pinned. Default: 3.
    pub const fn with_committee_size(mut self, size: u32) -> Self {
        self.settings.committee_size = size;
        self
    }

    /// Lets rounds run with `count` of the n servers, which must be a majority. **Anonymity then
    /// needs n − `count` + 1 honest servers** instead of one. Default: all servers.
    pub const fn with_min_servers(mut self, count: u32) -> Self {
        self.settings.min_servers = Some(count);
        self
    }

    /// Sets how many records the servers keep for readers that are behind. Default: 3,600.
    pub const fn with_retention(mut self, records: u32) -> Self {
        self.settings.retention = records;
        self
    }

    /// Admits only aggregators that hold one of these keys. Several may share a key.
    pub const fn with_aggregators(mut self, keys: &'static [PublicKey]) -> Self {
        overwrite(&mut self.settings.aggregators, Cow::Borrowed(keys));
        self
    }

    /// Admits only clients with a [ticket](Role::ticket) from one of these keys.
    pub const fn with_client_issuers(mut self, keys: &'static [PublicKey]) -> Self {
        overwrite(&mut self.settings.client_issuers, Cow::Borrowed(keys));
        self
    }

    /// Admits only readers with a [ticket](Role::ticket) from one of these keys. Clients get the
    /// records too, so restrict them as well.
    pub const fn with_reader_issuers(mut self, keys: &'static [PublicKey]) -> Self {
        overwrite(&mut self.settings.reader_issuers, Cow::Borrowed(keys));
        self
    }

    /// Like the four methods that take the keys of a role, for keys known only at run time.
    pub fn with_keys(mut self, role: Role, keys: Vec<PublicKey>) -> Self {
        let settings = &mut self.settings;
        match role {
            Role::Server => {
                settings.committee_size = keys.len() as u32;
                settings.servers = keys.into();
            }
            Role::Aggregator => settings.aggregators = keys.into(),
            Role::Client => settings.client_issuers = keys.into(),
            Role::Reader => settings.reader_issuers = keys.into(),
        }
        self
    }

    /// Refuses the tickets of the client and reader issuers that `list` revokes. Set it on all
    /// servers and aggregators. It is not part of the deployment's id, and does not apply to the
    /// validators of [`Config::require_ticket`], which take their own lists.
    pub fn with_revocations(mut self, list: Revocations) -> Self {
        self.revocations.push(list);
        self
    }

    /// Also requires a ticket that `validator` accepts of every node in `role`.
    pub fn require_ticket(mut self, role: Role, validator: impl TicketValidator) -> Self {
        let access = match role {
            Role::Server => &mut self.server_tickets,
            Role::Aggregator => &mut self.aggregator_tickets,
            Role::Client => &mut self.client_tickets,
            Role::Reader => &mut self.reader_tickets,
        };
        *access = access.clone().require(validator);
        self
    }

    /// Requires every node in `role` to run in a TDX guest that `policy` accepts. Such nodes call
    /// `network.tdx().install_own_ticket()` before they use the deployment, and are built without a
    /// secret key or a data directory, unless the policy allows provided keys.
    #[cfg(feature = "tee-tdx")]
    pub fn require_tdx(self, role: Role, policy: mosaik::tdx::Tdx) -> Self {
        self.require_ticket(role, policy)
    }

    /// Sets the Ed25519 public key that may replace the deployment with a successor.
    pub const fn with_operator(mut self, key: PublicKey) -> Self {
        let instance = mem::replace(&mut self.instance, Instance::new(""));
        overwrite(&mut self.instance, instance.with_operator(key));
        self
    }

    /// Sets the version number. A successor's is one more than its predecessor's. Default: 0.
    pub const fn with_epoch(mut self, epoch: u32) -> Self {
        let instance = mem::replace(&mut self.instance, Instance::new(""));
        overwrite(&mut self.instance, instance.with_epoch(epoch));
        self
    }

    /// Sets in how many rounds this process sends a message before it gives up. Default: 32.
    ///
    /// Without [safe resends](Config::with_safe_resends), the limit is 1 unless this process
    /// [allows unsafe ones](Config::allow_unsafe_resends). A crash or a late envelope can then make a message fail.
    pub const fn with_max_attempts(mut self, attempts: u32) -> Self {
        self.max_attempts = attempts;
        self
    }

    /// Sets whether this process moves to the successors that the operator signs. A successor can
    /// have other servers, so following means trusting the operator. Default: `true`.
    pub const fn follow_successors(mut self, follows: bool) -> Self {
        self.follows_successors = follows;
        self
    }

    /// Makes a later version known to this process. This is needed only if that version has other
    /// [validators](Config::require_ticket); the successor record carries all other settings.
    pub fn with_successor(mut self, successor: Self) -> Self {
        self.successors.push(successor);
        self
    }

    /// Returns the deployment's name.
    pub fn name(&self) -> &str {
        self.instance.name()
    }

    /// Returns the keys that are pinned for `role`, or that issue its tickets.
    pub fn keys(&self, role: Role) -> &[PublicKey] {
        match role {
            Role::Server => &self.settings.servers,
            Role::Aggregator => &self.settings.aggregators,
            Role::Client => &self.settings.client_issuers,
            Role::Reader => &self.settings.reader_issuers,
        }
    }

    /// Returns all the rules for `role`. A pinned node proves its key with a ticket to itself.
    pub(crate) fn access(&self, role: Role) -> Access {
        let access = match role {
            Role::Server => self.server_tickets.clone(),
            Role::Aggregator => self.aggregator_tickets.clone(),
            Role::Client => self.client_tickets.clone(),
            Role::Reader => self.reader_tickets.clone(),
        };
        let is_issued = matches!(role, Role::Client | Role::Reader);
        let lists = self.revocations.iter().filter(|_| is_issued).cloned();
        role.validator(self.keys(role))
            .map(|validator| lists.fold(validator, Jwt::with_revocations))
            .into_iter()
            .fold(access, Access::require)
    }
}
