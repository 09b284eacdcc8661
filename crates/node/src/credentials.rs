//! [`CredentialsFile`]: reloads a node's credentials, renews its ticket, and reports their
//! problems.

use {
    super::{Network, cluster::Role, environment::check_private, ticket_file::read_text},
    chrono::{DateTime, Utc},
    core::time::Duration,
    futures::future::join_all,
    mosaik_peers::{
        credentials::{Access, Credentials, Error, Holder, Refused},
        discovery::Discovery,
        peer::{PeerEntry, PeerInfo},
        tickets::Ticket,
        util::{
            NetworkId,
            inspection::{
                Probe, problem_kind,
                report::{Problem, Report, Subject},
            },
            paths::shown_path,
            report,
        },
    },
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::{
        path::{Path, PathBuf},
        sync::Arc,
    },
    tokio::time::sleep,
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_PERIOD_MS: u64 = 30 * DAY_MS;
const DAY_MS: u64 = 86_400_000;

#[derive(Debug)]
pub(super) struct CredentialsFile {
    path: PathBuf,
    pub(super) access: Arc<Access>,
    /// Why the file's present content is not in use.
    failure: Mutex<Option<Error>>,
}

fn read(path: &Path) -> Result<Credentials, Error> {
    let text = read_text(path).map_err(Error)?;
    check_private(path).map_err(Error)?;
    text.parse()
}

fn check_start(own: &Credentials, role: Role) -> Result<(), Error> {
    let holder = own.holder();
    if *holder != Holder::Server && role != Role::Client {
        return Err(Error(format!(
            "these are the credentials of {holder}, but a server needs a file from `mosaik credentials issue --server`"
        )));
    }
    own.check_expiry()
}

/// Fetches the entries of the connected peers whose credentials have just been revoked, in case
/// gossip has lost their new tickets.
async fn fetch_new_tickets(access: Arc<Access>, discovery: Discovery) {
    let mut changed = access.changed.subscribe();
    while changed.changed().await.is_ok() {
        let mut peers = discovery.links().connected();
        peers.retain(|peer| {
            discovery
                .entry(peer)
                .is_some_and(|entry| access.is_in_grace(&entry))
        });
        join_all(peers.iter().map(|peer| discovery.refresh(*peer))).await;
    }
}

impl CredentialsFile {
    pub(super) fn open(path: PathBuf, network: NetworkId, role: Role) -> Result<Self, Error> {
        if path.as_os_str().is_empty() {
            return Err(Error(
                "expected the path of a credentials file, but got nothing".into(),
            ));
        }
        let own = read(&path)
            .and_then(|own| check_start(&own, role).map(|()| own))
            .map_err(|why| Error(format!("{}: {why}", shown_path(&path))))?;
        let name = network
            .name()
            .map_or_else(|| network.to_string(), |name| name.to_string());
        Ok(Self {
            path,
            access: Arc::new(Access::new(own, name)),
            failure: Mutex::default(),
        })
    }

    /// Starts reloading the file and renewing the ticket. `ticket` is the one in the node's first
    /// entry, with the time of its renewal.
    pub(super) fn start(self: Arc<Self>, discovery: &Discovery, ticket: (Ticket, DateTime<Utc>)) {
        discovery.set_access(&self.access);
        let (access, tasks) = (Arc::clone(&self.access), discovery.tasks());
        tasks.spawn(fetch_new_tickets(access, discovery.clone()));
        discovery.links().probes().add(&self);
        tasks.spawn(Arc::clone(&self.access).end_graces());
        tasks.spawn(self.follow(discovery.clone(), ticket));
    }

    /// Returns whether the node has new credentials.
    async fn reload(&self) -> bool {
        let (path, access, file) = (
            self.path.clone(),
            Arc::clone(&self.access),
            self.path.display(),
        );
        let outcome = mosaik_peers::util::blocking(move || access.replace(read(&path)?)).await;
        let before = core::mem::replace(&mut *self.failure.lock(), outcome.clone().err());
        match &outcome {
            Ok(true) => {
                tracing::info!(target: "mosaik::audit", %file, id = %self.access.own().id(), enforced = self.access.enforces(), "reloaded the credentials");
            }
            Err(why) if before.as_ref() != Some(why) => {
                warn!(%file, "{why}; keeping the previous credentials");
            }
            _ => {}
        }
        outcome == Ok(true)
    }

    async fn follow(
        self: Arc<Self>,
        discovery: Discovery,
        (mut ticket, mut renew_at): (Ticket, DateTime<Utc>),
    ) {
        // A pipe can be read only once.
        let (is_file, mut fault) = (self.path.is_file(), None);
        loop {
            sleep(POLL_INTERVAL).await;
            if is_file && self.reload().await || Utc::now() >= renew_at {
                let old = ticket.id();
                (ticket, renew_at) = self.access.ticket(&discovery.links().local_id());
                discovery.update_local(|entry| entry.remove_ticket(old).add_ticket(ticket.clone()));
            }
            if core::mem::replace(&mut fault, self.access.check_own().err()) != fault
                && let Some(why) = &fault
            {
                error!(file = %self.path.display(), "{why}");
                self.access.changed.send_replace(true);
            }
        }
    }
}

impl Probe for CredentialsFile {
    fn report(&self, report: &mut Report) {
        let ticket = self.access.ticket_report();
        let mut warn = |kind: &str, detail: String, remedy: &str| {
            // Use the node's id as the subject, so that an operator sees each node whose file needs
            // attention. Views merge the problems that have the same kind and subject.
            let id = if kind == problem_kind::WOULD_REFUSE {
                Digest::hash(detail.as_bytes())
            } else {
                report.node.id
            };
            let subject = report!(Subject {
                id,
                name: report.network.label(),
            });
            report.problems.push(report!(Problem {
                is_error: false,
                kind: kind.to_owned(),
                subject,
                detail,
                remedy: remedy.to_owned(),
            }));
        };
        let replace = "Replace the file with a new one from `mosaik credentials issue`.";
        if let Some(why) = &*self.failure.lock() {
            warn(
                problem_kind::UNUSABLE_CREDENTIALS,
                format!("{}: {why}", self.path.display()),
                "Replace the file. If it is meant to have another root or holder, restart the node.",
            );
        }
        // Warn earlier than for other tickets, to leave time to fetch a root that is kept offline.
        let left = ticket.expires_in_ms.unwrap_or(0).max(0).unsigned_abs();
        if (DAY_MS..WARNING_PERIOD_MS.min(ticket.lifetime_ms.unwrap_or(0) / 10)).contains(&left) {
            warn(
                problem_kind::EXPIRING_TICKET,
                format!(
                    "the {} expire within {} days",
                    ticket.name,
                    left.div_ceil(DAY_MS)
                ),
                replace,
            );
        }
        if !self.access.enforces() {
            warn(
                problem_kind::CREDENTIALS_NOT_ENFORCED,
                "this node's credentials refuse nothing".to_owned(),
                "Once nothing would be refused, remove the line `report-only` from the file.",
            );
        } else if self.access.own().reports_streams_and_functions() {
            warn(
                problem_kind::CREDENTIALS_NOT_ENFORCED,
                "this node only reports missing grants for streams and functions".to_owned(),
                "Once nothing would be refused, remove the line `report-streams-and-functions` from the file.",
            );
        }
        for finding in self.access.findings() {
            if let Refused::Denied { detail, remedy, .. } = finding {
                warn(problem_kind::WOULD_REFUSE, detail, &remedy);
            }
        }
        report.tickets.push(ticket);
    }
}

impl Network {
    /// Returns whose valid [credentials](mosaik_peers::credentials) a peer has, such as a function's
    /// caller. Returns `None` if this node has none itself.
    pub fn holder_of(&self, peer: &PeerEntry) -> Option<Holder> {
        Some(self.discovery().access()?.holder(peer)?.0)
    }

    /// Returns a predicate for the `require` of a producer, consumer, handler or caller, which
    /// admits only the services with these names.
    ///
    /// It admits no peer if this node has no [credentials](mosaik_peers::credentials). Grants apply in
    /// addition, whereas a builder's `require_service` replaces them.
    ///
    /// ```
    /// # fn example(network: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let prices = network.streams().producer::<f64>().require(network.services(&["billing"])).build()?;
    /// # Ok(()) }
    /// ```
    pub fn services(
        &self,
        names: &[&str],
    ) -> impl Fn(&PeerInfo) -> bool + Clone + Send + Sync + use<> {
        let (access, wanted) = (
            self.discovery().access().cloned(),
            names
                .iter()
                .map(|name| Holder::Service((*name).to_owned()))
                .collect::<Vec<_>>(),
        );
        if access.is_none() {
            error!(
                "a service is required, but this node has no credentials, and so admits no peer"
            );
        }
        move |peer| {
            access
                .as_ref()
                .and_then(|access| access.holder(peer))
                .is_some_and(|(holder, _)| wanted.contains(&holder))
        }
    }
}
