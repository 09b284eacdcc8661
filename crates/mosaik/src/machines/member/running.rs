//! [`Running`]: starts a member's group, its service and its tasks, without the machine's types.

use {
    super::{
        adapter::{Adapter, Published},
        duties, export,
        host::Host,
        leading,
        predecessor::{self, MARKER},
        service::Service,
    },
    crate::{
        functions::Handler,
        groups::{GroupBuilder, Halted},
        machines::{Config, Error, Stopped, Types, raw::Raw, wire},
        network::Network,
        tickets::Policy,
        topics::Topic,
        util::{
            PeerId,
            inspection::{node, report::MachineReport},
        },
    },
    mosaik_machines::{Build, Leader, Replica},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{Level, MachineDescription, grants::Target},
    parking_lot::Mutex,
    std::sync::{Arc, OnceLock, Weak},
    tokio_util::task::AbortOnDropHandle,
};

const MAX_CALLS: usize = 65_536;

pub(super) struct Running {
    pub(super) service: Arc<Service>,
    tasks: Mutex<Vec<AbortOnDropHandle<()>>>,
    _handler: Handler<Raw, Raw, ()>,
}

impl Running {
    pub(super) fn start(
        network: &Network,
        name: &str,
        config: &Config,
        build: Build,
        group: GroupBuilder<'_>,
        predecessor: Option<predecessor::Make>,
    ) -> Result<Self, Error> {
        wire::check(name)?;
        let (discovery, keeper) = (network.discovery(), network.keeper());
        if keeper.is_none() && (network.groups().has_role() || discovery.access().is_some()) {
            return Err(Error::Invalid(
                "a client of servers cannot be a member of a machine; give the node a server's role, or open a client".to_owned(),
            ));
        }
        if !config.validators.is_empty() && keeper.is_some_and(|keeper| !keeper.is_gated()) {
            return Err(Error::Invalid(
                "the machine requires a ticket, but any node could pose as a server and get its outputs; \
                 give servers and clients credentials, `require_keeper_ticket` or `with_keeper_ids`".to_owned(),
            ));
        }
        let timings = config.timings(group.consensus())?;
        // The handler comes first, so that a second member of this name never joins the group.
        let serving = Arc::new(OnceLock::new());
        let handler = serve(network, name, Arc::clone(&serving))?;

        let published = Published::default();
        let (status, index) = (published.status.subscribe(), Arc::clone(&published.index));
        let marker = if predecessor.is_some() { MARKER } else { &[] };
        let (member, label) = (
            node(&discovery.links().local_id()),
            discovery.links().probes().name().to_owned(),
        );
        let (own, overruled) = (build.clone(), config.overruled);
        let adapter = move || {
            let process =
                u64::from_le_bytes(*Digest::random().as_bytes().first_chunk().expect("32 bytes"));
            let replica = Replica::new(own.clone(), member, process, &label).overruling(overruled);
            let predecessor = predecessor.as_ref().map(|make| (make(), own.types.clone()));
            Adapter::new(replica, published.clone(), predecessor)
        };
        // A member can propose any entry, so it must meet the rule for keepers.
        let mut gate = config.validators.clone();
        gate.extend(keeper.iter().flat_map(|keeper| keeper.rules.clone()));
        let description = MachineDescription {
            name: name.to_owned(),
            tickets: config
                .validators
                .iter()
                .map(|validator| validator.signature())
                .collect(),
        };
        let group = group
            .with_machine_description(description.encode())
            .with_name(name)
            .with_timings(timings)
            .with_state_machine_fn(adapter)
            .join_gated(&gate);
        // If the node still has the group, joining has dropped the new adapter.
        if status.has_changed().is_err() && !*group.shared().ended.borrow() {
            let why = "this node's earlier member of the machine is still stopping";
            return Err(Error::Unavailable(why.to_owned()));
        }
        let (shown, oldest, newest) = (status.clone(), build.oldest, build.types.version());
        group.describe_with(move |report| {
            let status = shown.borrow();
            report.machine = Some(MachineReport {
                active: status.versions.last().map_or(0, Types::version),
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

        let host = Host {
            group,
            status,
            index,
            marker,
        };
        let service = Arc::new(Service {
            host: host.clone(),
            build,
            discovery: discovery.clone(),
            functions: network.functions().clone(),
            keeper: keeper.map(Arc::downgrade),
            target: Target::machine(name),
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
            let topic = Topic::with_config(
                network,
                &MachineDescription::topic_of(name),
                config.of_topic(),
            );
            if !config.validators.is_empty() {
                running.lead(export::protect(topic.clone(), config.of_topic()));
            }
            running.lead(export::task(host.clone(), topic));
            running.spawn(export::withdraw_problem(host));
        }
        Ok(running)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task = self.service.discovery.tasks().spawn_owned(task);
        self.tasks.lock().push(task);
    }

    pub(super) fn leader(&self) -> Arc<dyn Leader> {
        Arc::new(leading::WeakLeader(Arc::downgrade(&self.service)))
    }

    pub(super) fn lead(&self, task: leading::Task) {
        self.spawn(leading::run(self.service.host.clone(), task));
    }

    #[mosaik_macros::precompiled]
    pub(super) async fn convert(&self) -> Result<(), Error> {
        let Service {
            host,
            build,
            discovery,
            keeper,
            target,
            ..
        } = &*self.service;
        if host.marker.is_empty() || !host.status.borrow().versions.is_empty() {
            return Ok(());
        }
        let keeper = keeper.as_ref().and_then(Weak::upgrade);
        if !host.group.shared().leadership.borrow().online {
            return Err(Error::Unavailable("the member has no leader".to_owned()));
        }
        if keeper.is_some_and(|keeper| keeper.level() < Level::SECOND) {
            let why =
                "a group becomes a machine only at feature level 2; run `mosaik cluster upgrade`";
            return Err(Error::Invalid(why.to_owned()));
        }
        // Earlier builds cannot answer through the log, so their discovery entries have to tell.
        let (function, bonds) = (wire::function(target.label()), host.group.bonds());
        let has_machine = |peer: &PeerId| {
            let entry = discovery.entry(peer).filter(|_| bonds.contains_peer(peer));
            *peer == host.group.local_id()
                || entry.is_some_and(|entry| entry.functions().contains(&function))
        };
        let status = host.group.status();
        let lacking = status.voters().filter(|voter| !has_machine(&voter.peer));
        let voters: Vec<_> = lacking
            .map(|voter| format!("{} has not opened the machine", voter.peer.fmt_short()))
            .collect();
        if !voters.is_empty() {
            let version = build.types.version();
            return Err(Error::VotersLackVersion { version, voters });
        }
        let converted = host.execute(predecessor::conversion(&build.types));
        converted.await.map(drop)
    }

    #[mosaik_macros::precompiled]
    pub(super) async fn online(&self) -> Result<(), Halted> {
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
    pub(super) async fn stopped(&self) -> Halted {
        let group = &self.service.host.group;
        group.ended().await;
        if group.shared().is_dropped() {
            // Let the erasure finish. A program that exited sooner would stop again at its next start.
            if let Some(keeper) = self.service.keeper.as_ref().and_then(Weak::upgrade) {
                drop(keeper.lifecycle.lock().await);
            }
            return Halted::Machine(Stopped::Dropped);
        }
        let closed = || Halted::Other("the network is closed".into());
        group.status().halted.unwrap_or_else(closed)
    }
}

fn serve(
    network: &Network,
    name: &str,
    service: Arc<OnceLock<Weak<Service>>>,
) -> Result<Handler<Raw, Raw, ()>, Error> {
    let handler = network.functions().handler();
    let handler = handler
        .with_function_id(wire::function(name))
        .with_max_concurrent(MAX_CALLS);
    let served = handler.serve(move |call: Raw, context| {
        let service = service.get().and_then(Weak::upgrade);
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
