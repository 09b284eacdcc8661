//! [`Running`]: starts a member's groups, its service and its tasks, without the machine's types.

use {
    super::{
        copies::Copies,
        duties,
        exchange::{self, Exchange},
        export,
        feed::Feed,
        health,
        host::Host,
        joining::Joining,
        leading, load, predecessor,
        service::Service,
        unsent::Unsent,
        unstored::Unstored,
        upkeep,
    },
    crate::machines::{
        Config, Error, Stopped,
        client::Connection,
        wire::{self, Call, MAX_CALL_BYTES, Response},
    },
    core::time::Duration,
    futures::future::{join_all, select_all},
    mosaik_groups::{GroupBuilder, Halted},
    mosaik_machines::{Build, Leader, Shard},
    mosaik_node::{
        Network,
        cluster::{
            Keeper,
            positional::{self, Received},
        },
    },
    mosaik_peers::util::PeerId,
    mosaik_state::cluster::{
        MachineDescription,
        grants::{Need, Target},
    },
    mosaik_topics::{
        Topic,
        state::{check_name, root},
    },
    parking_lot::Mutex,
    std::sync::{Arc, OnceLock, Weak},
    tokio::{sync::Notify, time::sleep},
    tokio_util::task::AbortOnDropHandle,
};

const MAX_CALLS: usize = 65_536;
/// How often a starting member checks whether other servers hold a shard and serve it.
const DORMANCY_INTERVAL: Duration = Duration::from_millis(100);

type Handler = positional::Handler<Call, Response, Error, MAX_CALL_BYTES>;

pub(super) struct Running {
    pub(super) service: Arc<Service>,
    tasks: Mutex<Vec<AbortOnDropHandle<()>>>,
    _handler: Handler,
}

impl Running {
    pub(super) fn start(
        network: &Network,
        name: &str,
        config: &Config,
        build: &Build,
        groups: Vec<GroupBuilder<'_>>,
        mut predecessor: Option<predecessor::Make>,
    ) -> Result<Self, Error> {
        let count = groups.len() as u32;
        wire::check(name, count)?;
        check_outputs(network, name, build)?;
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
        // Register the handler first, so that a second member of this name fails before it joins
        // the group.
        let serving = Arc::new(OnceLock::new());
        let handler = serve(network, name, Arc::clone(&serving))?;

        let wakers: Arc<[Notify]> = (0..count).map(|_| Notify::new()).collect();
        let joining = Joining {
            network,
            name,
            config,
            build,
            wakers: &wakers,
        };
        let shards = Shard::all(count).zip(groups);
        let hosts = shards.map(|(shard, group)| joining.join(shard, group, predecessor.take()));
        let hosts: Arc<[Host]> = hosts.collect::<Result<_, _>>()?;
        let machine = Connection::new(network, name, config, Weak::new());
        let service = Arc::new(Service {
            machine: Arc::clone(&machine),
            unsent: Unsent::new(discovery),
            copies: Copies::default(),
            hosts: Arc::clone(&hosts),
            build: build.clone(),
            discovery: discovery.clone(),
            functions: network.functions().clone(),
            keeper: keeper.map(Arc::downgrade),
            target: Target::machine(name),
            clients: config.client_policy(network),
        });
        serving.get_or_init(|| Arc::downgrade(&service));
        let running = Self {
            service,
            tasks: Mutex::default(),
            _handler: handler,
        };
        for host in &*hosts {
            running.spawn(duties::propose(
                host.clone(),
                hosts[0].clone(),
                keeper.map(Arc::downgrade),
            ));
            running.spawn(duties::compact(host.clone(), network.groups().clone()));
            running.spawn(duties::hand_over(host.clone()));
            running.spawn(duties::report_disputes(host.clone()));
            running.spawn(health::report(host.clone()));
            running.spawn(load::refresh_gauges(host.clone()));
            running.spawn(upkeep::run(
                host,
                network.groups(),
                machine.to_shard(host.shard),
            ));
            let exchange = Exchange {
                host: host.clone(),
                hosts: Arc::clone(&hosts),
                build: build.clone(),
                wakers: Arc::clone(&wakers),
                machine: Arc::clone(&machine),
            };
            running.lead(host, exchange.into_task());
            running.spawn(exchange::report(host.clone()));
            if keeper.is_some() {
                running.export(network, name, config, host);
            }
        }
        Ok(running)
    }

    /// Starts the tasks that move a shard's outputs into their topics.
    fn export(&self, network: &Network, machine: &str, config: &Config, host: &Host) {
        let unstored = Unstored::new(host.clone());
        let rules = (!config.validators.is_empty()).then(|| config.of_topic());
        let open = |topic: &str| Topic::with_config(network, topic, config.of_topic());
        for &name in self.service.build.outputs {
            let feed = Feed {
                host: host.clone(),
                name,
                topic: open(&MachineDescription::named_topic(machine, name)),
                rules: rules.clone(),
                unstored: Arc::clone(&unstored),
            };
            self.lead(host, feed.into_task());
        }
        let topic = MachineDescription::topic_of(machine, host.shard);
        if let Some(rules) = rules {
            self.lead(host, export::apply_ticket_rules(open(&topic), rules));
        }
        let task = export::task(host.clone(), open(&topic), Arc::clone(&unstored));
        self.lead(host, task);
        self.spawn(unstored.withdraw(topic));
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task = self.service.discovery.tasks().spawn_owned(task);
        self.tasks.lock().push(task);
    }

    pub(super) fn leader(&self, host: &Host) -> Arc<dyn Leader> {
        Arc::new(leading::WeakLeader {
            service: Arc::downgrade(&self.service),
            shard: host.shard.index as usize,
        })
    }

    /// Returns whether other servers hold a shard, or it is still moving here.
    pub(super) fn is_remote(&self, host: &Host) -> bool {
        let keeper = self.service.live_keeper();
        let is_placed =
            |keeper: Arc<Keeper>| keeper.state.borrow().placed(host.group.id()).is_some();
        keeper.is_some_and(is_placed) && (host.group.shared().is_dormant() || host.types().is_err())
    }

    pub(super) fn lead(&self, host: &Host, task: leading::Task) {
        self.spawn(leading::run(host.clone(), task, |_, _| true));
    }

    /// Like [`Self::lead`], for a task of the program, which waits after a restore.
    pub(super) fn lead_for_program(&self, host: &Host, task: leading::Task) {
        host.has_tasks.send_replace(true);
        self.spawn(leading::run(host.clone(), task, leading::may_run_program));
    }

    #[mosaik_macros::precompiled]
    pub(super) async fn convert(&self) -> Result<(), Error> {
        let Service {
            hosts,
            build,
            discovery,
            target,
            ..
        } = &*self.service;
        let host = &hosts[0];
        if host.marker.is_empty() || !host.status.borrow().versions.is_empty() {
            return Ok(());
        }
        if !host.group.shared().is_online() {
            return Err(Error::Unavailable("the member has no leader".to_owned()));
        }
        // Earlier builds cannot answer through the log, so check their discovery entries instead.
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
        let serving = self.service.hosts.iter().map(async |host| {
            let online = async {
                if !host.wait_for(|status| status.serving().is_ok()).await {
                    core::future::pending::<()>().await;
                }
                host.group.when().online().await;
            };
            let dormant = async {
                while !host.group.shared().is_dormant() {
                    sleep(DORMANCY_INTERVAL).await;
                }
                let shard = self.service.machine.to_shard(host.shard);
                while shard.check_reachable().await.is_err() {
                    sleep(DORMANCY_INTERVAL).await;
                }
            };
            tokio::select! {
                () = online => {}
                () = Box::pin(dormant), if self.service.keeper.is_some() => {}
            }
        });
        let serving = join_all(serving.collect::<Vec<_>>());
        tokio::select! {
            biased;
            why = self.stopped() => Err(why),
            _ = serving => Ok(()),
        }
    }

    #[mosaik_macros::precompiled]
    pub(super) async fn stopped(&self) -> Halted {
        let hosts = &self.service.hosts;
        let ends: Vec<_> = hosts
            .iter()
            .map(|host| Box::pin(host.group.ended()))
            .collect();
        let ((), first, _) = select_all(ends).await;
        let group = &hosts[first].group;
        if group.shared().is_dropped() {
            // Wait until the data is erased. A program that exited sooner would stop again at its
            // next start.
            if let Some(keeper) = self.service.live_keeper() {
                drop(keeper.lifecycle.lock().await);
            }
            return Halted::Machine(Stopped::Dropped);
        }
        let closed = || Halted::Other("the network is closed".into());
        group.status().halted.unwrap_or_else(closed)
    }
}

/// Fails unless this node can publish each of the machine's named outputs to a topic of its own.
fn check_outputs(network: &Network, machine: &str, build: &Build) -> Result<(), Error> {
    for output in build.outputs {
        let topic = MachineDescription::named_topic(machine, output);
        let why = if network.keeper().is_none() {
            "only servers have topics, so give this node a server's role"
        } else if check_name(&topic).is_err() {
            "a topic's name has at most 128 bytes"
        } else if root(&topic) != topic {
            "such a name is for dead letters"
        } else if Target::topic(&topic)
            .machine_forged_by(Need::Write)
            .is_some()
        {
            "such a name is for the outputs of another machine's shard"
        } else {
            continue;
        };
        return Err(Error::Invalid(format!(
            "the machine's `OUTPUTS` need the topic {topic:?}, but {why}"
        )));
    }
    Ok(())
}

fn serve(
    network: &Network,
    name: &str,
    service: Arc<OnceLock<Weak<Service>>>,
) -> Result<Handler, Error> {
    let handler = network.functions().handler();
    let handler = handler
        .with_function_id(wire::function(name))
        .with_max_concurrent(MAX_CALLS);
    let served = handler.serve(move |call: Received<Call, MAX_CALL_BYTES>, context| {
        let service = service.get().and_then(Weak::upgrade);
        positional::reply(async move {
            let service = service
                .ok_or_else(|| Error::Unavailable("the member is not running".to_owned()))?;
            service
                .reply(call.known()?, Some(context.caller_info()))
                .await
        })
    });
    served.map_err(|_| Error::Invalid(format!("this node already has a member of {name:?}")))
}
