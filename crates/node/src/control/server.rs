//! The control server: handles requests from the command-line tool.

use {
    super::{
        Refused,
        backup::{self, BackUp},
        blocking,
        cut::{self, Cut},
        kept,
        listed::Listed,
        local,
        message::{self, Arrived, Kind, Request},
        overview::{GroupOverview, NodeOverview, disk_bytes},
        settings,
        socket::Socket,
    },
    crate::{
        cluster::{Keeper, KeepersOverview, Refusal},
        store::Opened,
        subsystems::Subsystems,
    },
    core::{future::Future, pin::pin, time::Duration},
    mosaik_groups::{Groups, Overview},
    mosaik_peers::{
        primitives::Datum,
        transport::{links::header::VERSION, tasks::Tasks},
        util::{
            GroupId, PeerId,
            inspection::{node, problem_kind, report::Report},
        },
    },
    mosaik_storage::LogStore,
    std::{
        collections::{BTreeMap, BTreeSet},
        io,
        path::Path,
        sync::Arc,
    },
    tokio::{
        net::{UnixListener, UnixStream},
        sync::Semaphore,
        time::{sleep, timeout},
    },
};

/// Maximum number of concurrent clients. Others wait.
const MAX_CONNECTIONS: usize = 8;
const IO_TIMEOUT: Duration = Duration::from_secs(10);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for recovering a group, which includes a disk write.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a status that waits for the store checks whether the disk has stalled.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Control {
    pub(super) local: PeerId,
    pub(super) groups: Groups,
    pub(super) subsystems: Arc<Subsystems>,
    /// Assembles the answer to an inspection request.
    pub(super) report: fn(&Subsystems) -> Report,
    pub(super) disk: Option<Opened>,
    pub(super) keeper: Option<Arc<Keeper>>,
}

/// Serves the control sockets until the network closes. Failure to listen is only logged.
pub(super) fn serve(control: Control) {
    let control = Arc::new(control);
    if let Some(Opened { directory, .. }) = &control.disk
        && let Err(error) = spawn(Socket::listen(directory), &control)
    {
        warn!(
            directory = %directory.display(), %error,
            "cannot create the control socket in the data directory: `mosaik group` works on this \
             directory only while the node is stopped",
        );
    }
    control.tasks().spawn(serve_locally(Arc::clone(&control)));
}

/// Listens in the runtime directories: at once for inspection, and for `mosaik group` once the node
/// has joined a group.
async fn serve_locally(control: Arc<Control>) {
    let serve = |listening: Vec<_>| {
        let listening = listening.into_iter();
        let spawned = listening.map(|listening| spawn(listening, &control));
        spawned.reduce(Result::or).and_then(Result::err)
    };
    let network = control.subsystems.discovery.links().network_id();
    let name = Listed::file_name(network, &control.local, &control.subsystems.name);
    let listening = local::listen(&name);
    if let Some(Opened { directory, .. }) = &control.disk {
        for (socket, _) in listening.iter().flatten() {
            let groups = control.groups.clone();
            control.tasks().spawn(kept::maintain(
                socket.path.clone(),
                directory.clone(),
                groups,
            ));
        }
    }
    if let Some(error) = serve(listening) {
        info!(%error, "cannot create a control socket, so `mosaik inspect` misses this node");
    }
    let directory = control.disk.as_ref().map(|disk| disk.directory.as_path());
    local::sweep_inspected(network, &control.local, &name, directory).await;
    if control.groups.joins().wait_for(|any| *any).await.is_err() {
        return;
    }
    if let Some(error) = serve(local::listen(&local::file_name())) {
        warn!(
            %error,
            "cannot create a control socket in the runtime directory: `mosaik group` finds this node \
             only by its data directory. Set MOSAIK_RUNTIME_DIR to a writable directory",
        );
    }
    local::sweep().await;
}

fn spawn(
    listening: io::Result<(Socket, std::os::unix::net::UnixListener)>,
    control: &Arc<Control>,
) -> io::Result<()> {
    let (socket, listener) = listening?;
    listener.set_nonblocking(true)?;
    let listener = UnixListener::from_std(listener)?;
    let accepting = accept(socket, listener, Arc::clone(control));
    control.tasks().spawn(accepting);
    Ok(())
}

async fn accept(socket: Socket, listener: UnixListener, control: Arc<Control>) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    // Dropping the socket deletes its file. That must happen before dropping `control` unlocks the
    // store, because another process may then create a socket at the same path.
    let _socket = socket;
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        match listener.accept().await {
            Ok((stream, _)) => {
                let serving = Arc::clone(&control);
                control.tasks().spawn(async move {
                    if let Err(error) = serving.serve(stream).await {
                        debug!(%error, "control request failed");
                    }
                    drop(permit);
                });
            }
            Err(error) => {
                warn!(%error, "cannot accept a control connection");
                sleep(HEARTBEAT_INTERVAL).await;
            }
        }
    }
}

impl Control {
    fn tasks(&self) -> &Tasks {
        self.subsystems.discovery.tasks()
    }

    async fn serve(self: Arc<Self>, mut stream: UnixStream) -> io::Result<()> {
        let arrived = Arrived::read(&mut stream, message::REQUEST_BYTES);
        let request: Request = timeout(IO_TIMEOUT, arrived).await??.value()?;
        match &*request.ask {
            message::STATUS => reply(&mut stream, self.overview()).await,
            message::INSPECT => {
                reply(&mut stream, async { Ok((self.report)(&self.subsystems)) }).await
            }
            message::WIRE_VERSION => reply(&mut stream, async { Ok(VERSION) }).await,
            message::RECOVER => reply(&mut stream, self.recover(request.group)).await,
            message::REMOVE_MEMBER => reply(&mut stream, self.remove_member(&request)).await,
            message::KEEPERS | message::PAUSE | message::RESUME => {
                reply(&mut stream, self.keepers(&request)).await
            }
            message::BACK_UP => reply(&mut stream, self.back_up(&request.path)).await,
            other => {
                let version = env!("CARGO_PKG_VERSION");
                let why =
                    format!("the program uses mosaik {version}, which does not know `{other}`");
                reply(&mut stream, async { Err::<(), _>(Refused::new(why)) }).await
            }
        }
    }

    /// Returns the joined groups, and whether one of them reports a stalled disk.
    fn shown(&self, joined: &[Overview]) -> (BTreeMap<GroupId, GroupOverview>, bool) {
        let shown = joined.iter().map(|group| {
            let log = group.shared.shared_log();
            let topics = log.into_iter().flat_map(|log| log.summaries(&group.shared));
            GroupOverview {
                topics: topics.map(|topic| topic.subject).collect(),
                ..GroupOverview::joined(group, &self.local)
            }
        });
        let groups: BTreeMap<_, _> = shown.map(|group| (group.id, group)).collect();
        let mut problems = groups.values().flat_map(|group| &group.problems);
        let is_stalled = problems.any(|problem| problem.kind == problem_kind::STALLED_DISK);
        (groups, is_stalled)
    }

    /// Returns the joined groups once the disk has stalled.
    async fn stalled(&self) -> BTreeMap<GroupId, GroupOverview> {
        loop {
            sleep(STALL_CHECK_INTERVAL.max(self.groups.pause_after_pass())).await;
            if let (groups, true) = self.shown(&self.groups.overview()) {
                return groups;
            }
        }
    }

    async fn overview(&self) -> Result<NodeOverview, Refused> {
        let joined = self.groups.overview();
        let ((mut groups, is_stalled), mut bytes) = (self.shown(&joined), 0);
        // Skip a stalled disk, because reading it could hold up the answer that reports the stall.
        if let Some(disk) = self.disk.as_ref().filter(|_| !is_stalled) {
            let mut store = disk.store.clone();
            let directory = disk.directory.clone();
            let read = blocking(self.tasks(), move || {
                let mut unused = BTreeSet::from_iter(store.groups().map_err(Refused::new)?);
                unused.retain(|id| !groups.contains_key(id));
                for Overview { config, .. } in joined {
                    let found = settings::find(&mut store, &unused, &config)?;
                    groups
                        .entry(*config.group_id())
                        .and_modify(|group| group.other_settings = found);
                }
                for group in unused {
                    // Read only the group's metadata, because its log may be long.
                    let state = store.load(group).map_err(Refused::new)?;
                    let entries = state.map_or(0, |state| state.last.index - state.base.index);
                    groups.insert(group, GroupOverview::unused(group, entries));
                }
                Ok((groups, disk_bytes(&directory)))
            });
            (groups, bytes) = tokio::select! {
                read = read => read?,
                // The disk may already hang, because a stall is reported only after it has lasted
                // for a while.
                groups = self.stalled() => (groups, 0),
            };
        }
        Ok(NodeOverview {
            running: true,
            node: Some(node(&self.local)),
            network: Some(*self.subsystems.discovery.links().network_id()),
            disk_bytes: bytes,
            in_memory: self.disk.is_none(),
            process: Some(std::process::id()),
            groups: groups.into_values().collect(),
        })
    }

    fn joined(&self, id: Option<GroupId>) -> Result<Overview, Refused> {
        let mut groups = self.groups.overview().into_iter();
        let group = groups.find(|group| Some(*group.id()) == id);
        group.ok_or_else(|| Refused::new("the program has not joined this group"))
    }

    async fn recover(&self, id: Option<GroupId>) -> Result<GroupOverview, Refused> {
        let group = self.joined(id)?;
        if group.is_guarded {
            return Err(Refused::new(mosaik_groups::ManageError::OwnerOnly));
        }
        let now = || GroupOverview::joined(&group, &self.local);
        let before = now();
        // A recovered registry can erase a copy at any time, such as a moved topic's own group.
        let is_erased = || group.shared.is_dropped() && group.shared.is_keeper();
        if let Some(why) = before.not_alone.clone().filter(|_| !is_erased()) {
            return Err(Refused(why));
        }
        if let Some(other) = before.incompatible_voter(&self.subsystems.discovery) {
            return Err(Refused::new(other));
        }
        group.recover();
        let recovered = async {
            loop {
                let after = now();
                // Recovery normally starts a new lineage (Raft history). A group that was stalled
                // may instead resume its old lineage, so do not wait for a new one in that case.
                let has_changed = after.lineage != before.lineage || before.stall.is_some();
                if has_changed && after.leader.is_some() && after.stall.is_none() || is_erased() {
                    return after;
                }
                sleep(Duration::from_millis(10)).await;
            }
        };
        let after = timeout(RECOVERY_TIMEOUT, recovered).await;
        after.map_err(|_| {
            Refused::new(
                "the member was told to continue alone, and does not lead yet; see `status`",
            )
        })
    }

    async fn remove_member(&self, request: &Request) -> Result<GroupOverview, Refused> {
        let group = self.joined(request.group)?;
        let peer = request
            .member
            .and_then(|id| PeerId::from_bytes(id.as_bytes()).ok());
        let peer = peer.ok_or_else(|| Refused::new("the request names no valid member"))?;
        let removed = group.remove_member(peer).await;
        let overview = GroupOverview::joined(&group, &self.local);
        match (removed, &overview.stall) {
            (Ok(()), _) => Ok(overview),
            (Err(error @ mosaik_groups::ManageError::Unknown), Some(stall)) => {
                Err(Refused::new(format!("{error}; {}", stall.message)))
            }
            (Err(error), _) => Err(Refused::new(error)),
        }
    }

    async fn keepers(&self, request: &Request) -> Result<KeepersOverview, Refused> {
        let keeper = self
            .keeper
            .as_ref()
            .ok_or_else(|| Refused::new("the node is no keeper"))?;
        let failed = |refusal: Refusal| {
            if refusal.is_final() {
                Refused::new(refusal)
            } else {
                Refused(format!("{}; the change may still happen", refusal.detail))
            }
        };
        if request.added.or(request.member).is_some() {
            keeper
                .change(request.added, request.member, None)
                .await
                .map_err(failed)?;
        }
        if request.ask == message::PAUSE {
            let duration = Duration::from_millis(request.duration_ms);
            keeper.pause(duration, None).await.map_err(failed)?;
        }
        if request.ask == message::RESUME {
            keeper.resume().await.map_err(Refused::new)?;
        }
        keeper.update_plan().await;
        Ok(KeepersOverview {
            stalled_elsewhere: keeper.stalled_elsewhere().await,
            ..keeper.overview()
        })
    }

    fn check_topics(&self) -> Result<(), Refused> {
        if let Some(keeper) = &self.keeper
            && keeper
                .unopened(mosaik_groups::naming::TOPIC_PREFIX)
                .is_some()
        {
            return Err(Refused::new(
                "this server is still opening its topics; wait until it is ready",
            ));
        }
        let mut groups = self.groups.overview().into_iter();
        match groups.find_map(|group| group.shared.topics.get()?.incomplete(false)) {
            Some(topic) => Err(Refused::new(format!(
                "this node may lack items of the topic {topic:?}; wait until it is ready, or see `mosaik inspect`. To back it up as it is, stop it and pass --allow-missing-items"
            ))),
            None => Ok(()),
        }
    }

    async fn back_up(&self, to: &[u8]) -> Result<BackUp, Refused> {
        use std::os::unix::ffi::OsStrExt;
        let to = Path::new(std::ffi::OsStr::from_bytes(to)).to_owned();
        if !to.is_absolute() {
            return Err(Refused::new("the path of the backup is not absolute"));
        }
        let Some(disk) = &self.disk else {
            return Err(Refused::new("the node has no data directory"));
        };
        let (mut store, from, target) = (disk.store.clone(), disk.directory.clone(), to.clone());
        if let Some(keeper) = &self.keeper
            && keeper.state.borrow().is_spread()
        {
            blocking(self.tasks(), move || backup::check(&from, &target)).await?;
            let gathered = Box::pin(keeper.back_up_cluster(&to, &backup::COORDINATOR_FILES));
            let (copied, outside) = gathered.await.map_err(Refused::new)?;
            let finish =
                move || cut::record(&to, &outside).and_then(|()| backup::summary(copied, &to));
            return blocking(self.tasks(), finish).await;
        }
        if let Some(keeper) = &self.keeper
            && let Err(why) = keeper.remove_deleted_values(false).await
        {
            warn!("the backup may contain values that were deleted: {why}");
        }
        let _files = match &self.keeper {
            Some(keeper) => Some(keeper.item_files.write().await),
            None => None,
        };
        let cut = Cut::begin(&self.groups, self.local).await;
        self.check_topics()?;
        // The backup runs only while `asked` is alive. Dropping this future (on disconnect or
        // shutdown) drops `asked`, and so cancels the backup.
        let asked = Arc::new(());
        let wanted = Arc::downgrade(&asked);
        let written = blocking(self.tasks(), move || {
            let written = backup::write(&store, &from, &to, &|| wanted.strong_count() > 0)?;
            Ok((written, store.groups().map_err(Refused::new)?))
        });
        let (written, stored) = written.await?;
        drop(asked);
        self.check_topics()
            .map_err(|why| Refused::new(format!("{why}. Discard the backup")))?;
        let outside = cut.end(&self.groups, stored).await;
        blocking(self.tasks(), move || cut::record(&target, &outside)).await?;
        Ok(written)
    }
}

/// Sends heartbeats to the client while `work` runs, and then sends the result of `work`.
/// Cancels `work` if the client disconnects.
async fn reply<D: Datum>(
    stream: &mut UnixStream,
    work: impl Future<Output = Result<D, Refused>>,
) -> io::Result<()> {
    let mut work = pin!(work);
    let result = loop {
        match timeout(HEARTBEAT_INTERVAL, &mut work).await {
            Ok(result) => break result,
            Err(_) => timeout(IO_TIMEOUT, message::write(stream, Kind::Working, &())).await??,
        }
    };
    let reply = async {
        match result {
            Ok(done) => message::write(stream, Kind::Done, &done).await,
            Err(Refused(why)) => message::write(stream, Kind::Refused, &why).await,
        }
    };
    timeout(IO_TIMEOUT, reply).await?
}
