//! [`Member`]: runs a machine's replica in a group, and serves its clients.
//!
//! The `adapter` is the group's state machine, and the `host` the handle through which everything
//! else uses it. `service` answers clients. `duties` and `export` are the library's own tasks, and
//! `leading` runs both `export` and the program's tasks while this member leads.

mod adapter;
mod duties;
mod export;
mod host;
mod leading;
pub(super) mod service;

use {
    super::{ClientOf, Config, Error, Machine, Term, client::Connection, raw::Raw, wire},
    crate::{
        functions::Handler,
        groups::{GroupStatus, Halted, When},
        network::Network,
        tickets::Policy,
        topics::Topic,
        util::{
            impl_debug,
            inspection::{node, report::MachineReport},
        },
    },
    adapter::Adapter,
    core::{fmt::Display, ops::Deref},
    futures::TryFutureExt,
    host::Host,
    mosaik_machines::{Build, Leader, Replica, Status},
    mosaik_primitives::{Digest, UniqueId},
    parking_lot::Mutex,
    service::Service,
    std::sync::Arc,
    tokio::sync::watch,
    tokio_util::task::AbortOnDropHandle,
};

const MAX_CALLS: usize = 65_536;

/// A replica of a machine on this node, which also serves the machine's clients. It dereferences to
/// a [`Client`](super::Client), for this node's own commands and queries.
///
/// Dropping the member stops the replica and its tasks. A leader hands over first.
///
/// On a [server](crate::keepers::Role), the servers vote, and every server's program must open the
/// machine. On a node without a role, the members vote as they appear. The replica is durable if the
/// node has a data directory.
///
/// # Cancel safety
/// `online`, `stopped` and `query_local` are cancel safe.
#[must_use = "dropping a member stops it"]
pub struct Member<M: Machine> {
    client: ClientOf<M>,
    running: Running,
}

impl_debug! { [M: Machine] Member<M> { name: .client.name(), .. } }

/// The part of a member that does not depend on the machine's types.
struct Running {
    service: Arc<Service>,
    tasks: Mutex<Vec<AbortOnDropHandle<()>>>,
    _handler: Handler<Raw, Raw, ()>,
}

impl<M: Machine> Deref for Member<M> {
    type Target = ClientOf<M>;

    fn deref(&self) -> &ClientOf<M> {
        &self.client
    }
}

impl<M: Machine> Member<M> {
    /// Joins the machine with this name, of up to 120 bytes. Returns at once.
    ///
    /// # Errors
    /// Fails if the name or the machine's types are invalid, if this node has the role of a client,
    /// or if it already has a member of this name.
    pub fn new(network: &Network, name: &str) -> Result<Self, Error> {
        Self::with_config(network, name, &Config::default())
    }

    /// Like [`new`](Self::new), with settings.
    pub fn with_config(network: &Network, name: &str, config: &Config) -> Result<Self, Error> {
        let running = Running::start(network, name, config, Build::of::<M>()?)?;
        let connection = Connection::new(network, name, config, Arc::downgrade(&running.service));
        Ok(Self {
            client: ClientOf::<M>::over(connection),
            running,
        })
    }

    /// Runs `task` in each term in which this member leads, once it has applied all earlier commands.
    /// The task is cancelled when the term ends, or the member is dropped.
    ///
    /// If the task fails or panics while the term lasts, it starts again after 100 ms, and the error
    /// is logged. After `Ok`, it starts again in the next term.
    pub fn while_leading<F, E>(&self, mut task: impl FnMut(Term<M>) -> F + Send + 'static)
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        let leader: Arc<dyn Leader> = Arc::new(self.running.service.host.clone());
        self.running.lead(Box::new(move |era| {
            let term = Term::new(Arc::clone(&leader), era);
            Box::pin(task(term).map_err(|why| why.to_string()))
        }));
    }

    /// Queries this member's replica, without asking the leader. The answer may be stale.
    ///
    /// # Errors
    /// Fails with [`Error::Unavailable`] until the member is [online](Self::online) for the first
    /// time, and once it has stopped.
    pub async fn query_local(&self, query: M::Query) -> Result<M::Answer, Error> {
        let leader = Arc::new(self.running.service.host.clone());
        Term::<M>::new(leader, 0).query(query).await
    }

    /// Waits until this member has caught up, has matched the recorded digests, and has a leader.
    ///
    /// # Errors
    /// Fails if the member [stops](Self::stopped) first.
    pub async fn online(&self) -> Result<(), Halted> {
        self.running.online().await
    }

    /// Resolves with the cause when the replica has stopped on this node, as when it is too old for
    /// the active version, or its digest differs. A program should then report the cause.
    pub async fn stopped(&self) -> Halted {
        self.running.stopped().await
    }

    /// Returns the active version as this replica knows it, or `None` before the machine has started.
    pub fn version(&self) -> Option<u32> {
        let status = self.running.service.host.status.borrow();
        status.versions.last().map(super::Types::version)
    }

    /// Returns this member's view of the machine's group.
    pub fn status(&self) -> GroupStatus {
        self.running.service.host.group.status()
    }

    /// Returns futures that wait for a condition of the machine's group.
    pub fn when(&self) -> &When {
        self.running.service.host.group.when()
    }
}

impl Running {
    fn start(network: &Network, name: &str, config: &Config, build: Build) -> Result<Self, Error> {
        wire::check(name)?;
        let (discovery, keeper) = (network.discovery(), network.keeper());
        if keeper.is_none() && (network.groups().has_role() || discovery.access().is_some()) {
            return Err(Error::Invalid(
                "a client of servers cannot be a member of a machine; give the node a server's role, or open a client".to_owned(),
            ));
        }
        let timings = config.timings()?;
        // The handler comes first, so that a second member of this name never joins the group.
        let serving = Arc::new(std::sync::OnceLock::new());
        let handler = serve(network, name, Arc::clone(&serving))?;

        let (sender, status) = watch::channel(Status::default());
        let (member, label) = (
            node(&discovery.links().local_id()),
            discovery.links().probes().name().to_owned(),
        );
        let (own, overruled) = (build.clone(), config.overruled);
        let adapter = move || {
            let process =
                u64::from_le_bytes(*Digest::random().as_bytes().first_chunk().expect("32 bytes"));
            Adapter {
                replica: Replica::new(own.clone(), member, process, &label).overruling(overruled),
                status: sender.clone(),
            }
        };
        // Only servers may be members of their machines, because a member can propose any entry.
        let mut gate = config.validators.clone();
        gate.extend(keeper.iter().flat_map(|keeper| keeper.rules.clone()));
        let group = network
            .groups()
            .with_key(UniqueId::hash(b"mosaik.machines").derive(name))
            .with_name(name)
            .with_timings(timings)
            .with_state_machine_fn(adapter)
            .join_gated(&gate);
        let (shown, oldest, newest) = (status.clone(), build.oldest, build.types.version());
        group.describe_with(move |report| {
            let status = shown.borrow();
            report.machine = Some(MachineReport {
                active: status.versions.last().map_or(0, super::Types::version),
                oldest,
                newest,
                outputs: status.outputs,
                unstored_outputs: if status.has_topic {
                    status.held_outputs
                } else {
                    0
                },
            });
        });

        let host = Host { group, status };
        let service = Arc::new(Service {
            host: host.clone(),
            build,
            discovery: discovery.clone(),
            functions: network.functions().clone(),
            keeper: keeper.map(Arc::downgrade),
            target: service::target(name),
            clients: Policy::new(
                network.network_id(),
                "a machine's clients",
                |_| true,
                &config.validators,
            ),
        });
        serving.get_or_init(|| Arc::downgrade(&service));
        let running = Self {
            service,
            tasks: Mutex::default(),
            _handler: handler,
        };
        running.spawn(duties::propose(host.clone(), keeper.is_some()));
        running.spawn(duties::compact(host.clone(), network.groups().clone()));
        running.spawn(duties::report_disputes(host.clone()));
        if keeper.is_some() {
            let topic = Topic::with_config(network, &wire::topic(name), config.of_topic());
            running.lead(export::task(host.clone(), topic));
            running.spawn(export::withdraw_problem(host));
        }
        Ok(running)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task = self.service.discovery.tasks().spawn_owned(task);
        self.tasks.lock().push(task);
    }

    fn lead(&self, task: leading::Task) {
        self.spawn(leading::run(self.service.host.clone(), task));
    }

    #[mosaik_macros::precompiled]
    async fn online(&self) -> Result<(), Halted> {
        let host = &self.service.host;
        let mut status = host.status.clone();
        let serving = async {
            if status
                .wait_for(|status| status.serving().is_ok())
                .await
                .is_err()
            {
                core::future::pending::<()>().await;
            }
            host.group.when().online().await;
        };
        tokio::select! {
            biased;
            why = self.stopped() => Err(why),
            () = serving => Ok(()),
        }
    }

    #[mosaik_macros::precompiled]
    async fn stopped(&self) -> Halted {
        let group = &self.service.host.group;
        group.ended().await;
        let closed = || Halted::Other("the network is closed".into());
        group.status().halted.unwrap_or_else(closed)
    }
}

fn serve(
    network: &Network,
    name: &str,
    service: Arc<std::sync::OnceLock<std::sync::Weak<Service>>>,
) -> Result<Handler<Raw, Raw, ()>, Error> {
    let handler = network.functions().handler();
    let handler = handler
        .with_function_id(wire::function(name))
        .with_max_concurrent(MAX_CALLS);
    let served = handler.serve(move |call: Raw, context| {
        let service = service.get().and_then(std::sync::Weak::upgrade);
        async move {
            let response = async {
                let service = service
                    .ok_or_else(|| Error::Unavailable("the member is not running".to_owned()))?;
                let response =
                    service.reply(wire::decode_call(&call)?, Some(context.caller_info()));
                Ok::<_, Error>(response.await?)
            };
            Ok(wire::encode(&response.await))
        }
    });
    served.map_err(|_| Error::Invalid(format!("this node already has a member of {name:?}")))
}
