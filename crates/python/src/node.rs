//! [`Node`]: a `Network` that any thread can close while others use it.

use {
    crate::{
        failure::{Failure, Kind, Result},
        operation::{Operation, Output},
        runtime::{self, Owned},
        settings::settings,
        tickets::{self, Validator, require},
    },
    core::{fmt::Display, str::FromStr, time::Duration},
    mosaik::{
        Network, PeerId, inspect,
        keepers::Role,
        network::{NetworkBuilder, RelayMode, environment},
    },
    mosaik_toolkit::network::parse_relay,
    parking_lot::RwLock,
    pyo3::prelude::*,
    serde::Serialize,
    std::{path::PathBuf, sync::Arc},
    tokio::{runtime::EnterGuard, sync::watch},
    tokio_util::{sync::CancellationToken, task::TaskTracker},
};

/// How long closing waits for jobs and locks to be handed back.
const HAND_BACK_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) fn parse<T: FromStr<Err: Display>>(what: &str, text: &str) -> Result<T> {
    text.trim()
        .parse()
        .map_err(|why| Failure::invalid(format_args!("invalid {what} {text:?}: {why}")))
}

pub(crate) fn json(report: &impl Serialize) -> Result<String> {
    serde_json::to_string(report).map_err(|why| Kind::Other.of(why))
}

settings! {
    struct Settings {
        node_name: String,
        from_env: bool,
        network_key: Option<String>,
        network_key_file: Option<PathBuf>,
        open: bool,
        preset: Option<String>,
        role: Option<String>,
        cluster: Option<String>,
        peers: Vec<String>,
        relays: Vec<String>,
        port: Option<u16>,
        location: Option<String>,
        data_dir: Option<PathBuf>,
        identity_file: Option<PathBuf>,
        credentials: Option<PathBuf>,
        ticket_file: Vec<PathBuf>,
        require_ticket: Vec<Validator>,
        require_keeper_ticket: Vec<Validator>,
        keeper_ids: Vec<String>,
        allow_inspection: Vec<Validator>,
    }
}

impl Settings {
    fn has_credentials(&self) -> bool {
        self.credentials.is_some()
            || self.from_env && environment::path(environment::CREDENTIALS_FILE).is_some()
    }

    fn role(&self) -> Result<Option<Role>> {
        let stated = match &self.role {
            Some(role) => Some(parse("role", role)?),
            None if self.from_env => environment::role().map_err(Failure::invalid)?,
            None => None,
        };
        Ok(stated.or(self.has_credentials().then_some(Role::Client)))
    }

    fn builder(&self, name: &str) -> Result<NetworkBuilder> {
        let mut node = if self.from_env {
            NetworkBuilder::from_env(name).map_err(Failure::invalid)?
        } else {
            Network::builder(name)
        };
        if let Some(role) = self.role()? {
            node = node.with_role(role);
        }
        if let Some(port) = self.port {
            node = node.with_port(port);
        }
        if let Some(directory) = &self.data_dir {
            node = node.with_data_dir(directory);
        }
        if let Some(file) = &self.credentials {
            node = node.with_credentials_file(file);
        }
        if let Some(key) = &self.network_key {
            node = node.with_network_key(key);
        }
        if let Some(file) = &self.network_key_file {
            node = node.with_network_key_file(file);
        }
        if self.open {
            node = node.open();
        }
        if let Some(preset) = &self.preset {
            node = node.with_preset(parse("preset", preset)?);
        }
        if let Some(cluster) = &self.cluster {
            node = node.with_cluster(parse("cluster", cluster)?);
        }
        if let Some(location) = &self.location {
            node = node.with_location(parse("location", location)?);
        }
        if let Some(file) = &self.identity_file {
            node = node.with_secret_key(tickets::read_secret_file(file, |text| {
                let variable = environment::path(environment::DATA_DIR).filter(|_| self.from_env);
                let directory = self.data_dir.as_deref().or(variable.as_deref());
                let key = environment::parse_identity(text)?;
                environment::Mistake::in_identity(text)
                    .check(&file.display(), directory)
                    .map(|()| key)
            })?);
        }
        for peer in &self.peers {
            node = node.with_seed(parse("peer", peer)?);
        }
        for file in &self.ticket_file {
            node = node.with_ticket_file(file).map_err(Failure::invalid)?;
        }
        if !self.relays.is_empty() {
            let relays = self
                .relays
                .iter()
                .map(|url| parse_relay(url).map_err(Failure::invalid));
            node = node.with_relay_mode(RelayMode::custom(relays.collect::<Result<Vec<_>>>()?));
        }
        if !self.keeper_ids.is_empty() {
            let ids = self.keeper_ids.iter().map(|id| parse("keeper id", id));
            node = node.with_keeper_ids(ids.collect::<Result<Vec<_>>>()?);
        }
        node = require(node, &self.require_ticket, NetworkBuilder::require_ticket);
        node = require(
            node,
            &self.require_keeper_ticket,
            NetworkBuilder::require_keeper_ticket,
        );
        Ok(require(
            node,
            &self.allow_inspection,
            NetworkBuilder::allow_inspection,
        )
        .with_name(&self.node_name))
    }
}

#[pyclass(frozen)]
#[derive(Clone)]
pub(crate) struct Node(Arc<Owned<Shared>>, Option<Veto>);

/// Why the operations of one handle must fail, once there is a reason.
type Veto = watch::Receiver<Option<Failure>>;

struct Shared {
    network: RwLock<Option<Network>>,
    id: PeerId,
    is_client: bool,
    has_credentials: bool,
    closing: CancellationToken,
    closed: CancellationToken,
    /// The tasks that hold jobs, locks and handles.
    holders: TaskTracker,
}

impl Shared {
    /// Closes in the background, because dropping a `Network` would block the interpreter.
    fn close(&self) {
        let Some(network) = self.network.write().take() else {
            return;
        };
        let (holders, closed) = (self.holders.clone(), self.closed.clone().drop_guard());
        self.closing.cancel();
        holders.close();
        tokio::spawn(async move {
            if tokio::time::timeout(HAND_BACK_TIMEOUT, holders.wait())
                .await
                .is_err()
            {
                tracing::warn!(
                    "some jobs or locks were not handed back, and stay taken until their leases end"
                );
            }
            network.close().await;
            drop(closed);
        });
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.close();
    }
}

impl Node {
    /// Like [`runtime::enter_quickly`], but fails if the node is closed.
    pub(crate) fn enter(&self) -> Result<EnterGuard<'static>> {
        let runtime = runtime::enter_quickly()?;
        if self.0.closing.is_cancelled() {
            return Err(Failure::closed("network"));
        }
        Ok(runtime)
    }

    pub(crate) fn with<T>(&self, open: impl FnOnce(&Network) -> Result<T>) -> Result<T> {
        let _runtime = runtime::enter()?;
        open(
            self.0
                .network
                .read()
                .as_ref()
                .ok_or_else(|| Failure::closed("network"))?,
        )
    }

    pub(crate) fn is_client(&self) -> bool {
        self.0.is_client
    }

    /// Runs a task that hands something back when its token is cancelled. Closing waits for the task.
    pub(crate) fn hold<F: Future<Output = ()> + Send + 'static>(
        &self,
        holder: impl FnOnce(CancellationToken) -> F,
    ) -> CancellationToken {
        let ending = self.0.closing.child_token();
        self.0.holders.spawn(holder(ending.clone()));
        ending
    }

    /// Keeps a replica open until the node has closed, even if Python drops its handle.
    pub(crate) fn keep(&self, replica: impl Send + 'static) -> Result<()> {
        let closed = self.with(|network| Ok(network.closed()))?;
        tokio::spawn(async move {
            closed.await;
            drop(replica);
        });
        Ok(())
    }

    /// Returns this node for one handle, whose operations fail once `reason` has resolved.
    pub(crate) fn until(&self, reason: impl Future<Output = Failure> + Send + 'static) -> Self {
        let ((sender, veto), closing) = (watch::channel(None), self.0.closing.clone());
        tokio::spawn(closing.run_until_cancelled_owned(async move {
            tokio::select! {
                () = sender.closed() => {}
                reason = reason => drop(sender.send_replace(Some(reason))),
            }
        }));
        Self(Arc::clone(&self.0), Some(veto))
    }

    /// Undoes [`Node::until`], for jobs and locks, which can always be handed back.
    pub(crate) fn unrestricted(&self) -> Self {
        Self(Arc::clone(&self.0), None)
    }

    /// Wraps work that has no effect unless it completes.
    pub(crate) fn read<T: Output>(
        &self,
        awaited: &'static str,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Operation {
        self.operation(awaited, Some(false), work)
    }

    /// Like [`Node::read`], for work that waits for a server.
    pub(crate) fn ask<T: Output>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Operation {
        self.read("a server", work)
    }

    /// Wraps work that may take effect even if it is abandoned.
    pub(crate) fn write<T: Output>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Operation {
        self.operation("a confirmation", None, work)
    }

    fn explain(&self, mut failure: Failure) -> Failure {
        if core::mem::take(&mut failure.lacks_reason) {
            let problems = self
                .with(|network| Ok(network.inspect().problems))
                .into_iter()
                .flatten();
            let reasons = problems.filter(|it| it.is_error).take(3);
            failure
                .message
                .extend(reasons.map(|it| format!("; {}: {}", it.subject.label(), it.detail)));
            failure.message += "; see `mosaik inspect`";
        }
        failure
    }

    fn operation<T: Output>(
        &self,
        awaited: &'static str,
        has_run: Option<bool>,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Operation {
        let (node, is_open, work) = (self.clone(), self.enter().map(drop), Box::pin(work));
        Operation::new(awaited, has_run, async move {
            is_open?;
            let work = unless(node.1.clone(), has_run, work);
            let outcome = node.0.closing.run_until_cancelled(work).await;
            // The node's handles close with it, and may notice first.
            let is_echo = |it: &Failure| it.kind == Kind::Closed && node.0.closing.is_cancelled();
            let outcome = outcome.filter(|it| !it.as_ref().is_err_and(is_echo));
            outcome
                .ok_or_else(|| Failure::closed("network").having_run(has_run))?
                .map_err(|failure| node.explain(failure))
        })
    }
}

async fn unless<T>(
    veto: Option<Veto>,
    has_run: Option<bool>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let Some(mut veto) = veto else {
        return work.await;
    };
    if let Some(reason) = veto.borrow().clone() {
        return Err(reason);
    }
    let vetoed = async { veto.wait_for(Option::is_some).await.ok()?.clone() };
    tokio::select! {
        biased;
        outcome = work => outcome,
        Some(reason) = vetoed => Err(reason.having_run(has_run)),
    }
}

#[pymethods]
impl Node {
    #[staticmethod]
    fn start(name: String, settings: Settings) -> Operation {
        Operation::new(
            "the node to start",
            Some(false),
            runtime::in_background(async move {
                let network = Box::pin(settings.builder(&name)?.build()).await?;
                Ok(Self(
                    Arc::new(Owned::new(Shared {
                        id: network.local().id(),
                        has_credentials: settings.has_credentials(),
                        is_client: settings.role()? == Some(Role::Client),
                        network: RwLock::new(Some(network)),
                        closing: CancellationToken::new(),
                        closed: CancellationToken::new(),
                        holders: TaskTracker::new(),
                    })),
                    None,
                ))
            }),
        )
    }

    fn id(&self) -> String {
        self.0.id.to_string()
    }

    fn close(&self) -> Result<()> {
        let _runtime = runtime::enter()?;
        self.0.close();
        Ok(())
    }

    fn closed(&self) -> Operation {
        let node = self.clone();
        Operation::new("the network to close", None, async move {
            node.0.closed.cancelled().await;
            Ok(())
        })
    }

    fn peers(&self) -> Result<Vec<String>> {
        self.with(|network| {
            Ok(network
                .discovery()
                .catalog()
                .peers()
                .map(|it| it.id().to_string())
                .collect())
        })
    }

    fn add_ticket(&self, token: &str) -> Result<()> {
        self.with(|network| {
            network.discovery().add_ticket(tickets::ticket(token)?);
            Ok(())
        })
    }

    /// Returns the names of `require_service`, or fails if this node cannot check them.
    fn services(&self, names: Vec<String>) -> Result<Vec<String>> {
        if !names.is_empty() && !self.0.has_credentials {
            return Err(Failure::invalid(
                "require_service needs a network with credentials",
            ));
        }
        Ok(names)
    }

    fn remove_ticket(&self, token: &str) -> Result<()> {
        self.with(|network| {
            network
                .discovery()
                .remove_ticket(tickets::ticket(token)?.id());
            Ok(())
        })
    }

    fn inspect(&self) -> Result<String> {
        self.with(|network| json(&network.inspect()))
    }

    fn inspect_peer(&self, peer: &str) -> Result<Operation> {
        let peer: PeerId = parse("peer id", peer)?;
        let (remote, network) =
            self.with(|network| Ok((inspect::Remote::new(network), *network.network_id())))?;
        Ok(self.read(
            "a peer on this machine, or one that allows inspection",
            async move {
                let is_peer = |node: &inspect::LocalNode| {
                    node.is_in(&network) == Some(true)
                        && !node.short_id().is_empty()
                        && peer.to_string().starts_with(node.short_id())
                };
                let report = loop {
                    if let Some(node) = inspect::local_nodes().into_iter().find(is_peer) {
                        break node.report().await;
                    }
                    if remote.peers().contains(&peer) {
                        break remote.report(peer).await;
                    }
                    tokio::time::sleep(Duration::from_millis(100)).await;
                };
                json(&report.map_err(|why| Kind::Unavailable.of(why))?)
            },
        ))
    }
}
