//! [`Joining`]: joins the group of each of a machine's shards.

use {
    super::{
        adapter::{Adapter, Published},
        files::{Files, Open},
        host::Host,
        load::Load,
        predecessor::{self, MARKER},
    },
    crate::machines::{Config, Error, Types},
    mosaik_groups::{GroupBuilder, MachineShard},
    mosaik_machines::{Build, Replica, Shard},
    mosaik_node::Network,
    mosaik_peers::util::{
        inspection::{node, report::MachineReport},
        random_u64, report,
    },
    mosaik_state::cluster::MachineDescription,
    std::sync::Arc,
    tokio::sync::{Notify, watch},
};

/// The settings that all shards share.
pub(super) struct Joining<'a> {
    pub(super) network: &'a Network,
    pub(super) name: &'a str,
    pub(super) config: &'a Config,
    pub(super) build: &'a Build,
    pub(super) wakers: &'a Arc<[Notify]>,
}

impl Joining<'_> {
    pub(super) fn join(
        &self,
        shard: Shard,
        group: GroupBuilder<'_>,
        predecessor: Option<predecessor::Make>,
    ) -> Result<Host, Error> {
        let Self {
            network,
            name,
            config,
            build,
            ..
        } = *self;
        let (discovery, keeper) = (network.discovery(), network.keeper());
        let timings = config.timings(group.consensus())?;
        let part = MachineShard {
            name: name.into(),
            shard,
            running: Arc::default(),
        };
        let (load, running) = (
            Load::new(network.network_id(), &part),
            Arc::clone(&part.running),
        );
        let published = Published {
            load: Some(Arc::clone(&load)),
            exchanges: Arc::clone(self.wakers),
            shard: shard.index,
            ..Published::default()
        };
        let (status, index) = (published.status.subscribe(), Arc::clone(&published.index));
        let marker = if predecessor.is_some() { MARKER } else { &[] };
        let (member, label) = (
            node(&discovery.links().local_id()),
            discovery.links().probes().name().to_owned(),
        );
        let (own, overruled) = (build.clone(), config.overruled);
        let skipped = config.skipped.iter();
        let skipped = skipped.filter(|(index, _)| *index == shard.index);
        let skipped: Vec<_> = skipped.map(|(_, position)| *position).collect();
        let penalty = published.penalty.clone();
        let process = random_u64() as u32;
        let files = Arc::new(Files::new());
        let open = Open(Arc::clone(&files));
        let adapter = move || {
            let files = open.files();
            let number = random_u64() << 32 | u64::from(process);
            let replica = Replica::new(own.clone(), member, number, &label)
                .of_shard(shard)
                .with_store(Arc::<Files>::clone(&files))
                .with_running(Arc::clone(&running))
                .skipping(skipped.clone())
                .overruling(overruled);
            let predecessor = predecessor.as_ref().map(|make| (make(), own.types.clone()));
            Adapter::new(replica, published.clone(), files, predecessor)
        };
        // A member can propose any entry, so it must meet the rule for keepers.
        let mut gate = config.member_rules(network);
        gate.extend(keeper.iter().flat_map(|keeper| keeper.rules.clone()));
        let description = MachineDescription {
            name: name.to_owned(),
            tickets: config
                .validators
                .iter()
                .map(|validator| validator.signature())
                .collect(),
            shard,
            outputs: build.outputs.iter().map(|&name| name.to_owned()).collect(),
        };
        let group_name = match shard {
            Shard { count: 1, .. } => name.to_owned(),
            Shard { index, .. } => format!("{name}/{index}"),
        };
        let group = group
            .with_machine_description(description.encode())
            .with_machine_shard(part)
            .with_name(&group_name)
            .with_timings(timings)
            .with_state_machine_fn(adapter)
            .join_gated(&gate);
        files.place(network.groups().tables_directory(group.id()));
        // If the node still has an earlier member's group, joining has dropped the new adapter,
        // which closes `status`.
        if status.has_changed().is_err() && !group.shared().has_ended() {
            let why = "this node's earlier member of the machine is still stopping";
            return Err(Error::Unavailable(why.to_owned()));
        }
        let (shown, oldest, newest) = (status.clone(), build.oldest, build.types.version());
        let measured = Arc::clone(&load);
        group.describe_with(move |report| {
            let status = shown.borrow();
            report.machine = Some(report!(MachineReport {
                active: status.versions.last().map_or(0, Types::version),
                oldest,
                newest,
                outputs: status.outputs,
                ..measured.report(&status)
            }));
        });

        Ok(Host {
            group,
            shard,
            status,
            index,
            marker,
            load,
            files,
            history: config.retention(shard.count),
            is_on_server: keeper.is_some(),
            has_tasks: watch::Sender::new(false),
            penalty,
        })
    }
}
