//! Decides requests to a server by the registry's grants and limits, and builds the refusals'
//! messages.

use {
    super::{Access, Holder, Version, refusals::Refusals},
    crate::{
        peer::PeerEntry,
        tickets::Denial,
        util::{PeerId, texts::DENIED},
    },
    core::{fmt, time::Duration},
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::{
            MachineDescription,
            grants::{Amount, Grant, Grants, Need, Right, Target, option},
            registry::State,
        },
        request::{Kind, Refusal},
    },
    parking_lot::{Mutex, RwLock},
    std::{collections::BTreeMap, sync::OnceLock},
    tokio::{sync::watch, time::Instant},
};

/// How long the grants stay valid after a majority has confirmed them. This outlasts an election,
/// and ends access within 5 s.
const CONFIRMATION_LIFETIME: Duration = Duration::from_secs(4);
const MAX_FINDINGS: usize = 256;
const FINDING_LIFETIME: Duration = Duration::from_mins(10);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Refused {
    #[error(
        "the server cannot confirm the grants, because it is starting or its registry has no majority"
    )]
    Unconfirmed,
    /// The credentials are from before a restore, which may have lost their revocation.
    #[error("{0}")]
    Restored(String),
    #[error("{DENIED}{detail}. {remedy}")]
    Denied {
        detail: String,
        remedy: String,
        cause: Cause,
    },
}

impl<E> From<Refused> for Refusal<E> {
    fn from(why: Refused) -> Self {
        match why {
            Refused::Unconfirmed | Refused::Restored(_) => Self::temporary(why.to_string()),
            Refused::Denied { detail, remedy, .. } => {
                Self::new(Kind::Denied, format!("{DENIED}{detail}"), &remedy)
            }
        }
    }
}

/// The cause of a denial. A finding is withdrawn when its cause has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The node has no valid credentials.
    NoCredentials(PeerId),
    /// The node has credentials, but only reports.
    NotEnforcing(PeerId),
    /// Anything else, such as a missing grant.
    Other,
}

impl Refused {
    pub fn denied(detail: impl fmt::Display, remedy: &str) -> Self {
        Self::because(Cause::Other, detail, remedy)
    }

    fn because(cause: Cause, detail: impl fmt::Display, remedy: &str) -> Self {
        Self::Denied {
            detail: detail.to_string(),
            remedy: remedy.to_owned(),
            cause,
        }
    }

    /// Returns the text without the marker of a denial.
    pub(super) fn reason(&self) -> String {
        match self {
            Self::Denied { detail, remedy, .. } => format!("{detail}. {remedy}"),
            other => other.to_string(),
        }
    }

    pub(super) fn stranger(peer: &PeerEntry, why: &Denial) -> Self {
        Self::because(
            Cause::NoCredentials(*peer.id()),
            format_args!("node {}: {why}", peer.id().fmt_short()),
            "Give that node a valid file with --credentials.",
        )
    }
}

#[derive(Default)]
pub(super) struct Ledger {
    /// Set on keepers. Callers must not hold a borrow of that state while they ask for a decision.
    pub(super) registry: OnceLock<watch::Receiver<State>>,
    confirmed_at: Mutex<Option<Instant>>,
    usage: RwLock<BTreeMap<String, Amount>>,
    /// The requests that a `report-only` node would have refused, and when each last occurred.
    pub(super) findings: Mutex<BTreeMap<Refused, Instant>>,
    /// Set when the node starts.
    pub(super) refusals: OnceLock<Refusals>,
}

impl Access {
    pub fn decide_by(&self, registry: &watch::Receiver<State>) {
        self.ledger.registry.get_or_init(|| registry.clone());
    }

    pub(super) fn is_keeper(&self) -> bool {
        self.ledger.registry.get().is_some()
    }

    /// Records that the registry's state includes every change made before `at`.
    pub fn confirm(&self, at: Instant) {
        let mut confirmed_at = self.ledger.confirmed_at.lock();
        *confirmed_at = Some(at).max(*confirmed_at);
    }

    pub fn was_confirmed(&self) -> bool {
        self.ledger.confirmed_at.lock().is_some()
    }

    pub fn is_confirmed(&self) -> bool {
        self.ledger
            .confirmed_at
            .lock()
            .is_some_and(|at| at.elapsed() < CONFIRMATION_LIFETIME)
    }

    fn grants<T: Default>(&self, read: impl FnOnce(&Grants) -> T) -> T {
        self.ledger
            .registry
            .get()
            .map_or_default(|state| read(&state.borrow().grants))
    }

    /// Returns the listed machine whose outputs a request with this need would forge.
    fn forged_machine<'a>(&self, need: Need, target: &'a Target) -> Option<&'a str> {
        let (machine, output) = if let Some(machine) = target.machine_forged_by(need) {
            (machine, None)
        } else {
            let (machine, output) = target.topic_written_by(need)?.rsplit_once('.')?;
            (machine, Some(output))
        };
        let key = Digest::hash(machine.as_bytes()).derive(MachineDescription::KIND);
        let state = self.ledger.registry.get()?.borrow();
        let has_output = |shard, output: &str| {
            let described = state.descriptions.get(&shard);
            let described = described.and_then(|bytes| MachineDescription::decode(bytes));
            described.is_some_and(|shard| shard.outputs.iter().any(|name| name == output))
        };
        let mut shards = state.directory.named(&key);
        shards
            .any(|(shard, _)| output.is_none_or(|output| has_output(shard, output)))
            .then_some(machine)
    }

    pub fn version(&self) -> Version {
        (
            self.changes.count(),
            self.grants(|grants| grants.revision),
            self.is_confirmed(),
        )
    }

    pub fn set_usage(&self, usage: BTreeMap<String, Amount>) {
        *self.ledger.usage.write() = usage;
    }

    pub fn usage(&self, pattern: &str) -> Amount {
        self.ledger
            .usage
            .read()
            .get(pattern)
            .copied()
            .unwrap_or_default()
    }

    /// Describes a byte limit that covers `target` and whose usage has reached `times` the limit,
    /// if there is one.
    pub fn exceeded(&self, target: &Target, times: u64) -> Option<String> {
        self.grants(|grants| {
            let (pattern, max) = target
                .covering(&grants.limits)
                .find(|(pattern, max)| self.usage(pattern).bytes / times >= max.bytes)?;
            Some(format!(
                "{pattern:?} has reached its limit of {} bytes",
                max.bytes
            ))
        })
    }

    /// Returns how many bytes one write may add to `target`, if a limit covers that.
    ///
    /// A write of up to an eighth of a limit may cross it, so that the prefix fills up and is reported as full.
    pub fn room(&self, target: &Target) -> Option<u64> {
        self.grants(|grants| {
            let allowances = target.covering(&grants.limits).map(|(pattern, max)| {
                let left = max.bytes.saturating_sub(self.usage(pattern).bytes);
                left.max(max.bytes / 8)
            });
            allowances.min()
        })
    }

    /// Returns the refusal for a service that lacks a right. It may suggest several rights, because
    /// a handle that is being opened has not said what it will do.
    pub(super) fn grant_refusal(&self, service: &str, need: Need, target: &Target) -> Refused {
        let rights = match need.rights(target.kind) {
            [] => {
                return Refused::denied(
                    format_args!("service {service:?} is no admin"),
                    "Use a file from `mosaik credentials issue --admin`.",
                );
            }
            [lesser @ .., Right::Manage] if !lesser.is_empty() => lesser,
            all => all,
        };
        let (names, commands): (Vec<_>, Vec<_>) = rights
            .iter()
            .map(|right| {
                let grant = target.group.as_deref().into_iter().fold(
                    Grant::new(service, *right, target.label()),
                    Grant::with_group,
                );
                (
                    right.to_string(),
                    format!(
                        "{right} with `mosaik grant {grant} {}`",
                        option("network", &self.network)
                    ),
                )
            })
            .unzip();
        let group = target
            .group
            .as_ref()
            .map_or_default(|group| format!(" for the consumer group {group:?}"));
        let caution = if target.label().ends_with('*') {
            " The `*` makes that a grant for every name with this prefix."
        } else {
            ""
        };
        Refused::denied(
            format_args!(
                "service {service:?} lacks the right {} on {:?}{group}",
                names.join(" or "),
                target.label()
            ),
            &format!("An admin lets it {}.{caution}", commands.join(", or ")),
        )
    }

    /// Decides a request by this server's copy of the grants, however old that is.
    fn by_grants(&self, peer: &PeerEntry, need: Need, target: &Target) -> Result<(), Refused> {
        let presented = self
            .presented(peer)
            .map_err(|why| Refused::stranger(peer, &why))?;
        if presented.certificate.holder != Holder::Server {
            self.check_ticket(&presented)
                .map_err(|why| Refused::stranger(peer, &why))?;
            self.check_issued(&presented)?;
        }
        let Holder::Service(service) = &presented.certificate.holder else {
            return Ok(());
        };
        if let Some(machine) = self.forged_machine(need, target) {
            return Err(Refused::denied(
                format_args!(
                    "{:?} has the outputs of the machine {machine:?}, which only servers publish",
                    target.label()
                ),
                "Send commands to the machine instead.",
            ));
        }
        if !self.grants(|grants| grants.allows(service, need, target)) {
            return Err(self.grant_refusal(service, need, target));
        }
        // Refuse only at twice the limit. A migration holds the content twice, and a service may
        // need its locks to clean up.
        let exceeded = matches!(need, Need::Fill | Need::Grow)
            .then(|| self.exceeded(target, 2))
            .flatten();
        exceeded.map_or(Ok(()), |why| {
            Err(Refused::denied(why, "Raise it with `mosaik limit`."))
        })
    }

    /// Decides a request, even on a node that only reports.
    pub fn decide(&self, peer: &PeerEntry, need: Need, target: &Target) -> Result<(), Refused> {
        if !self.is_confirmed() && !self.is_server(peer) {
            return Err(Refused::Unconfirmed);
        }
        self.by_grants(peer, need, target)
    }

    /// Makes the final decision on a request, and records a refusal.
    pub fn check(&self, peer: &PeerEntry, need: Need, target: &Target) -> Result<(), Refused> {
        self.decide(peer, need, target)
            .or_else(|why| self.refuse_request(peer, why))
    }

    /// Returns what [`check`](Self::check) would return once the grants are confirmed, without
    /// recording anything.
    pub fn preview(&self, peer: &PeerEntry, need: Need, target: &Target) -> Result<(), Refused> {
        if self.enforces() {
            self.by_grants(peer, need, target)
        } else {
            Ok(())
        }
    }

    /// Fails if the peer's replica would bond with nodes that the servers refuse.
    pub fn check_replica(&self, peer: &PeerEntry, is_client: bool) -> Result<(), Refused> {
        match self.presented(peer) {
            Ok(presented) if presented.enforces && is_client => Ok(()),
            Ok(presented) => self.refuse_request(
                peer,
                Refused::because(
                    Cause::NotEnforcing(*peer.id()),
                    format_args!(
                        "node {} of {} does not enforce credentials, and so gets no replica",
                        peer.id().fmt_short(),
                        presented.certificate.holder
                    ),
                    "Give it a file without `report-only`, or use a handle without a replica.",
                ),
            ),
            Err(why) => self.refuse_request(peer, Refused::stranger(peer, &why)),
        }
    }

    pub(super) fn refuse_request(&self, peer: &PeerEntry, why: Refused) -> Result<(), Refused> {
        self.refuse(why).inspect_err(|why| self.record(peer, why))
    }

    /// Fails with `why` if this node enforces credentials. Otherwise only records a denial as a
    /// finding.
    pub(super) fn refuse(&self, why: Refused) -> Result<(), Refused> {
        if self.enforces() {
            return Err(why);
        }
        if let Refused::Denied { detail, remedy, .. } = &why {
            let mut findings = self.ledger.findings.lock();
            findings.retain(|_, at| at.elapsed() < FINDING_LIFETIME);
            if (findings.len() < MAX_FINDINGS || findings.contains_key(&why))
                && findings.insert(why.clone(), Instant::now()).is_none()
            {
                warn!("would refuse: {detail}. {remedy}");
            }
        }
        Ok(())
    }

    /// Returns what this node would have refused lately.
    pub fn findings(&self) -> Vec<Refused> {
        let permits = (!self.enforces_exchanges()).then(|| self.missing_permits(MAX_FINDINGS));
        let is_reporting = !self.enforces();
        self.ledger
            .findings
            .lock()
            .iter()
            .filter(|(_, at)| is_reporting && at.elapsed() < FINDING_LIFETIME)
            .map(|(why, _)| why.clone())
            .chain(permits.into_iter().flatten())
            .collect()
    }

    /// Withdraws the findings about a node that has since got credentials, or begun to enforce them.
    pub(super) fn withdraw_findings(&self, peer: &PeerEntry, enforces: bool) {
        let has_ended = |cause: &Cause| match cause {
            Cause::NoCredentials(node) => node == peer.id(),
            Cause::NotEnforcing(node) => enforces && node == peer.id(),
            Cause::Other => false,
        };
        self.ledger
            .findings
            .lock()
            .retain(|why, _| !matches!(why, Refused::Denied { cause, .. } if has_ended(cause)));
    }
}
