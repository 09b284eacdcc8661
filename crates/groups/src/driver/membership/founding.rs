//! Applies [the rule for founding](mosaik_protocol::founding) to a member, and tells users why it
//! waits.

use {
    crate::{
        driver::{io::Io, member::Member},
        founding::{Reservation, servers},
        keeping::HostingMode,
        peer_policy::Side,
    },
    core::time::Duration,
    mosaik_peers::util::{
        inspection::{problem_kind, report::Problem},
        report,
    },
    mosaik_primitives::time::Instant,
    mosaik_protocol::{
        consensus::{Founding, Horizon, Input, RoleName},
        founding::{Bar, Subject},
    },
};

/// Reaching a node that is running normally takes less than this.
const GRACE_PERIOD: Duration = Duration::from_secs(4);
/// For how many bootstrap delays calls wait for a seed or a lock's founder, which may start a
/// little later.
const BOOTSTRAP_DELAYS_TO_WAIT: u32 = 5;

/// The explanation of a [`Bar`] for users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    pub(crate) kind: &'static str,
    pub detail: String,
    pub remedy: String,
}

impl From<Reservation> for Reason {
    fn from(reservation: Reservation) -> Self {
        Self {
            kind: reservation.kind(),
            detail: reservation.detail(),
            remedy: reservation.remedy(),
        }
    }
}

pub(super) struct Barred {
    /// The bar that the core was last given. A member starts barred, because a single server would
    /// otherwise found the group at once.
    bar: Option<Bar>,
    since: Instant,
    shown: Option<Problem>,
    horizon: Horizon,
    /// Whether the member has checked, after joining its group, if servers keep that group.
    is_noted: bool,
}

impl Default for Barred {
    fn default() -> Self {
        Self {
            bar: Some(Bar::Refused),
            since: Instant::ZERO,
            shown: None,
            horizon: Horizon::default(),
            is_noted: false,
        }
    }
}

impl Member {
    fn subject(&self, io: &Io) -> Subject {
        let naming = &self.config.naming;
        match self.config.hosting_mode {
            HostingMode::Registry(_) if naming.is_new_cluster => Subject::NewCluster,
            HostingMode::Registry(_) => Subject::Cluster,
            _ if naming.is_unlisted => Subject::Unlisted,
            _ if io.warden.is_some() => Subject::Guarded,
            _ if self.shared.kept.is_some() => Subject::Object,
            _ if naming.lacks_founder => Subject::Lock,
            _ => Subject::Group,
        }
    }

    /// Tells the core whether a group that this member founded could be a second copy.
    pub(in crate::driver) fn review_founding(&mut self, io: &mut Io) {
        let (subject, is_fresh) = (self.subject(io), self.core.role() == RoleName::Fresh);
        let bars = if is_fresh {
            subject.bars()
        } else {
            self.note_servers(subject, io);
            &[Bar::Refused]
        };
        let found = bars.iter().find_map(|bar| match bar {
            // Refusals and conflicting commands are reported separately.
            Bar::Refused => {
                (self.membership.is_refused || self.membership.has_conflict).then_some((*bar, None))
            }
            _ => Some((*bar, Some(self.check_bar(*bar, subject, io)?))),
        });
        let (bar, reason) = found.unzip();
        let horizon =
            (is_fresh && io.discovery.reaches_other_machines()).then_some(Horizon::Network);
        if let Some(horizon) = horizon.filter(|horizon| *horizon != self.membership.barred.horizon)
        {
            self.membership.barred.horizon = horizon;
            self.handle(Input::Horizon(horizon), io);
        }
        let before = core::mem::replace(&mut self.membership.barred.bar, bar);
        if before != bar {
            self.membership.barred.since = io.now;
        }
        if before.or(bar).is_some() {
            self.explain(bar.zip(reason.flatten()), subject, io);
        }
        if before != bar {
            self.handle(Input::Barred(bar), io);
        }
    }

    fn check_bar(&self, bar: Bar, subject: Subject, io: &mut Io) -> Option<Reason> {
        let group = *self.config.group_id();
        match bar {
            Bar::Refused => None,
            Bar::Namesake => self.find_name_conflict(io),
            Bar::Incompatible => Some(Reservation::Incompatible(io.discovery.incompatible_peer()?).into()),
            Bar::NoFounder => io.discovery.reaches_other_machines().then(no_founder),
            // An observer never founds a group, so the remaining bars do not apply.
            _ if self.membership.observes => None,
            Bar::KeptByServers => {
                let keys = [self.config.naming.on_servers.unwrap_or(group), group];
                let reservation = (!self.is_exempt()).then(|| io.known_servers().reservation(&keys));
                Some(reservation??.into())
            }
            Bar::StoredElsewhere if subject == Subject::Cluster => find_cluster(io),
            Bar::StoredElsewhere => self.find_directory(io).map(Reason::from),
            Bar::SilentSeeds => Some(Reason {
                kind: problem_kind::SILENT_SEEDS,
                detail: format!("{}, so nothing is created that may exist behind them", io.discovery.silent_seeds()?),
                remedy: "Start or reconnect the seeds, or remove those that are gone for good (--peer, MOSAIK_PEERS).".to_owned(),
            }),
        }
    }

    fn is_exempt(&self) -> bool {
        self.config.naming.on_servers.is_none()
            && matches!(self.config.hosting_mode, HostingMode::Exempt)
    }

    /// Finds another data directory that holds this name. A group with another id counts only if
    /// the program neither opens nor migrates it.
    fn find_directory(&self, io: &mut Io) -> Option<Reservation> {
        // Servers with credentials accept no other node's copy. If they waited for one, any node
        // could block the name.
        if let Some(kept) = &self.shared.kept
            && (kept.keeping.lock().founding != Founding::Open || self.shared.enforces_grants())
        {
            return None;
        }
        let (own, name) = (*self.config.group_id(), self.config.name_key());
        let naming = &self.config.naming;
        let is_migrating =
            !naming.predecessors.is_empty() || naming.is_internal && self.shared.kept.is_none();
        let (entry, notes) = (io.discovery.me(), io.notes.clone());
        let counts = |group: &_| *group == own || !is_migrating && !entry.groups().contains(group);
        let network = *io.links.network_id();
        let mut others = io
            .directories()
            .iter()
            .filter(|note| !notes.as_ref().is_some_and(|own| own.is_own(note)));
        others.find_map(|note| {
            let group = note
                .groups(&name)
                .filter(counts)
                .max_by_key(|group| *group == own)?;
            Some(Reservation::Stored {
                network,
                directory: note.directory()?,
                is_same: group == own,
            })
        })
    }

    fn note_servers(&mut self, subject: Subject, io: &Io) {
        if matches!(subject, Subject::Group | Subject::Lock)
            && !core::mem::replace(&mut self.membership.barred.is_noted, true)
            && !self.is_exempt()
            && let Some(stamp) = self.bonded_server().and_then(|side| side.stamp)
        {
            let (group, name) = (*self.config.group_id(), self.config.naming.on_servers);
            servers::note_use(&io.discovery, stamp.cluster, group, name);
        }
    }

    fn bonded_server(&self) -> Option<Side> {
        let bonds = self.membership.bonds.values();
        let sides = bonds
            .filter(|bond| bond.up.is_some())
            .filter_map(|bond| bond.side);
        sides.into_iter().find(|side| side.is_keeper)
    }

    /// Returns whether the member has waited for so long that calls should fail.
    fn is_past_grace_period(&self, bar: Bar, io: &Io) -> bool {
        let delay = self.config.consensus().bootstrap_delay;
        let grace = match bar {
            // The program may be about to open the other group.
            Bar::Namesake => delay,
            Bar::NoFounder | Bar::SilentSeeds => delay
                .saturating_mul(BOOTSTRAP_DELAYS_TO_WAIT)
                .max(GRACE_PERIOD),
            _ => GRACE_PERIOD,
        };
        // If a running peer holds the state, the group's own reports are more exact.
        let is_beside_holder = match bar {
            Bar::Refused | Bar::Namesake | Bar::Incompatible => false,
            Bar::KeptByServers => self.bonded_server().is_some(),
            _ => self.core.is_beside_state(),
        };
        io.now.since(self.membership.barred.since) >= grace && !is_beside_holder
    }

    fn explain(&mut self, found: Option<(Bar, Reason)>, subject: Subject, io: &Io) {
        // A server reports why its cluster has not formed, along with its other reasons.
        let is_cluster = matches!(subject, Subject::Cluster | Subject::NewCluster);
        let lasting = found.as_ref().filter(|(bar, _)| {
            self.is_past_grace_period(*bar, io) && (!is_cluster || *bar == Bar::Incompatible)
        });
        let problem = lasting.map(|(_, reason)| {
            report!(Problem {
                is_error: true,
                kind: reason.kind.to_owned(),
                subject: self.config.subject(),
                detail: reason.detail.clone(),
                remedy: reason.remedy.clone(),
            })
        });
        let not_kept = lasting.map(|(bar, reason)| reason.text(*bar));
        let before = core::mem::replace(&mut self.membership.barred.shown, problem.clone());
        let is_changed = before != problem;
        self.shared.blocked.send_if_modified(|blocked| {
            let is_modified = is_changed || blocked.bar != found;
            if is_changed {
                blocked.not_kept = not_kept;
            }
            blocked.bar = found;
            is_modified
        });
        // The node also reports stranded data by itself, and that report outlasts the bar.
        let has = |wanted: &dyn Fn(&Problem) -> bool| {
            self.shared.status.lock().problems.iter().any(wanted)
        };
        if let Some(before) = before.filter(|before| is_changed && has(&|known| known == before)) {
            self.shared.withdraw(&before.kind);
        }
        if let Some(problem) = problem.filter(|problem| !has(&|known| known.kind == problem.kind)) {
            self.shared.raise(problem);
        }
    }
}

impl Reason {
    /// Returns the text for an error.
    pub(crate) fn text(&self, bar: Bar) -> String {
        let Self {
            kind,
            detail,
            remedy,
        } = self;
        match bar {
            Bar::Namesake => format!("{kind}: {detail}. {remedy}"),
            _ => format!("{detail}. {}", remedy.trim_end_matches('.')),
        }
    }
}

fn no_founder() -> Reason {
    Reason {
        kind: problem_kind::NO_FOUNDER,
        detail: "no node has this lock, and this node does not create it, because another machine could do so too".to_owned(),
        remedy: "Run `mosaik server`, and give this node the role `client`. Or give the voters data directories, and state `min_voters` (`CollectionConfig::with_voters`, \
                 --min-voters): more than half of all voters on each of them, or 1 on the only node that may create the lock."
            .to_owned(),
    }
}

/// Finds a server's directory on this machine that has data, or a note that this server's own, now
/// blank, directory once had some.
fn find_cluster(io: &mut Io) -> Option<Reason> {
    let own = io.notes.clone()?;
    let mut servers = io.directories().iter().filter(|note| note.is_servers());
    let detail = servers.find_map(|note| {
        Some(if own.is_own(note) {
            format!(
                "{} has held a cluster's data, but is now blank",
                own.directory().display()
            )
        } else {
            format!(
                "this server has no data, but {} holds a cluster of this network",
                note.directory()?.display()
            )
        })
    })?;
    Some(Reason {
        kind: problem_kind::STORED_ELSEWHERE,
        detail: format!("{detail}, so the server waits for that cluster"),
        remedy: "Check --data-dir and that it is mounted, and start the cluster's other servers. If all its data is lost, \
                 restore a backup into an empty directory. To found a new cluster, start once with --new-cluster (`NetworkBuilder::new_cluster`)."
            .to_owned(),
    })
}
