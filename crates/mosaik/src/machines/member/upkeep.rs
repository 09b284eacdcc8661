//! The task that looks after the files of a shard's tables. It fetches them from other members,
//! checks them, removes those that nothing needs, and purges them for the server.

use {
    super::{
        adapter::ReplicaQuery,
        files::{Fetch, Files},
        host::Host,
    },
    crate::machines::{
        client::Connection,
        wire::{Answer, Request},
    },
    core::time::Duration,
    futures::future::BoxFuture,
    mosaik_groups::{Consistency, Groups, keeping::HeldTables},
    mosaik_machines::{Entry, RowPage, Status},
    mosaik_peers::util::{PeerId, inspection::node, spawn_blocking},
    mosaik_storage::tables::Folder,
    std::{collections::BTreeSet, io, sync::Arc},
    tokio::{
        sync::{mpsc, oneshot},
        time::{Instant, sleep, timeout},
    },
};

/// How long a fetch waits for voters that are not connected, as after a start.
const FETCH_PATIENCE: Duration = Duration::from_secs(5);
const FETCH_TIMEOUT: Duration = Duration::from_mins(1);
const FETCH_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The time between two sweeps of a busy shard, and of an idle one.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// A file is checked at the start and after any change. It is checked again after this time, with
/// at least this pause after each.
const CHECK_INTERVAL: Duration = Duration::from_secs(20);
const CHECK_PAUSE: Duration = Duration::from_secs(2);
/// A check pauses for this multiple of its own time.
const CHECK_PAUSE_FACTOR: u32 = 9;

#[derive(Clone, Copy)]
enum Order {
    Purge,
    Sweep,
}

type Orders = mpsc::Receiver<(Order, oneshot::Sender<io::Result<()>>)>;

/// The server's handle. It has no [`Host`], because the group owns the handle.
struct Handle {
    files: Arc<Files>,
    orders: mpsc::Sender<(Order, oneshot::Sender<io::Result<()>>)>,
}

impl Handle {
    fn order(&self, order: Order) -> BoxFuture<'static, io::Result<()>> {
        let (orders, (reply, result)) = (self.orders.clone(), oneshot::channel());
        Box::pin(async move {
            // If the task has ended, receiving fails.
            drop(orders.send((order, reply)).await);
            result
                .await
                .map_err(|_| io::Error::other("the member has stopped"))?
        })
    }
}

impl HeldTables for Handle {
    fn has_files(&self) -> bool {
        self.files.folder().is_some_and(Folder::has_files)
    }

    fn close(&self) {
        self.files.folder().into_iter().for_each(Folder::close);
    }

    fn purge(&self) -> BoxFuture<'static, io::Result<()>> {
        self.order(Order::Purge)
    }

    fn sweep(&self) -> BoxFuture<'static, io::Result<()>> {
        self.order(Order::Sweep)
    }
}

struct Upkeep {
    host: Host,
    groups: Groups,
    members: Arc<Connection>,
    /// Held during a sweep.
    sweeping: tokio::sync::Mutex<()>,
}

/// Returns the shard's task.
pub(super) fn run(
    host: &Host,
    groups: &Groups,
    members: Arc<Connection>,
) -> BoxFuture<'static, ()> {
    let ((orders, received), files) = (mpsc::channel(1), Arc::clone(&host.files));
    let fetches = files.requests.lock().take();
    let fetches = fetches.expect("a shard has one such task");
    (host.group.shared().tables).get_or_init(|| Arc::new(Handle { files, orders }));
    let upkeep = Upkeep {
        host: host.clone(),
        groups: groups.clone(),
        members,
        sweeping: tokio::sync::Mutex::default(),
    };
    Box::pin(async move {
        let work = async {
            tokio::join!(
                upkeep.serve_fetches(fetches),
                upkeep.follow_orders(received),
                upkeep.keep_sweeping(),
                upkeep.keep_checking(),
                upkeep.announce_losses(),
            )
        };
        tokio::select! {
            _ = work => {}
            () = upkeep.host.group.ended() => {}
        }
    })
}

impl Upkeep {
    async fn serve_fetches(&self, mut fetches: mpsc::Receiver<Fetch>) {
        while let Some((id, reply)) = fetches.recv().await {
            if let Some(rows) = self.fetch(id).await {
                // The thread that has asked is waiting.
                drop(reply.try_send(rows));
            }
        }
    }

    /// Asks each member until one has the file. Only a fetch from the leader delays commands, so
    /// that comes last.
    async fn fetch(&self, id: u128) -> Option<RowPage> {
        let (group, deadline) = (&self.host.group, Instant::now() + FETCH_PATIENCE);
        let mut lacking = BTreeSet::from([group.local_id()]);
        loop {
            let mut peers = group.bonds().all_peers();
            peers.retain(|peer| !lacking.contains(peer));
            peers.sort_by_key(|peer| Some(*peer) == group.leader());
            for peer in peers {
                match self.fetch_from(peer, id).await {
                    Ok(Some(rows)) => return Some(rows),
                    Ok(None) => drop(lacking.insert(peer)),
                    Err(why) => tracing::debug!(%why, "a member has not supplied a table's file"),
                }
            }
            let status = group.status();
            let have_all_answered = status.voters().next().is_some()
                && status.voters().all(|voter| lacking.contains(&voter.peer));
            if have_all_answered || Instant::now() >= deadline {
                return None;
            }
            sleep(FETCH_RETRY_DELAY).await;
        }
    }

    async fn fetch_from(&self, peer: PeerId, id: u128) -> io::Result<Option<RowPage>> {
        let asked = self.members.ask(peer, None, Request::File(id));
        let response = timeout(FETCH_TIMEOUT, asked).await?;
        let response = response.map_err(|why| io::Error::other(why.to_string()))?;
        let Answer::File(Some(rows)) = response.answer else {
            return Ok(None);
        };
        let parse = move || RowPage::parse(rows.into()).filter(|page| page.id() == id);
        spawn_blocking(parse).await.map_err(io::Error::other)
    }

    async fn follow_orders(&self, mut orders: Orders) {
        while let Some((order, reply)) = orders.recv().await {
            let result = match order {
                Order::Purge => self.purge().await,
                Order::Sweep => self.sweep().await.and_then(|is_held| {
                    let why = "a backup or another member still needs the earlier files";
                    (!is_held).ok_or_else(|| io::Error::other(why))
                }),
            };
            // The server may have stopped waiting.
            drop(reply.send(result));
        }
    }

    async fn purge(&self) -> io::Result<()> {
        let host = &self.host;
        if host.status.borrow().versions.is_empty() {
            return Ok(());
        }
        host.online().map_err(io::Error::other)?;
        host.propose(&Entry::Purge)
            .await
            .map_err(io::Error::other)?;
        // The status is published after the entry's result.
        let asked = host.ask(ReplicaQuery::Nothing, Consistency::Weak).await;
        asked.map_err(io::Error::other)?;
        let has_ended = |status: &Status| {
            !status.is_purging || status.serving().is_err() || status.write_failure.is_some()
        };
        host.wait_for(has_ended).await;
        host.online().map_err(io::Error::other)?;
        if let Status {
            is_purging: true,
            write_failure,
            ..
        } = &*host.status.borrow()
        {
            let why = write_failure
                .as_ref()
                .map_or("a purge is still running", |(_, why)| why);
            return Err(io::Error::other(why));
        }
        // A snapshot from before the rewrite may have replaced the whole log. With another entry,
        // the log can be compacted again.
        host.propose(&Entry::Lead)
            .await
            .map(drop)
            .map_err(io::Error::other)
    }

    /// Returns whether an unused file has had to stay.
    async fn sweep(&self) -> io::Result<bool> {
        let _sweeping = self.sweeping.lock().await;
        let (files, group) = (Arc::clone(&self.host.files), *self.host.group.id());
        if files.folder().is_none() {
            return Ok(false);
        }
        if self.host.group.shared().is_dormant() && self.host.status.borrow().versions.is_empty() {
            files.forget_snapshots();
        }
        self.groups
            .with_store(move |store| files.sweep(store, group))
            .await
    }

    /// Waits until the tables have a file, and returns their folder.
    async fn folder(&self) -> &Folder {
        let files = &self.host.files;
        let Some(folder) = files.folder() else {
            return core::future::pending().await;
        };
        // Listing the directory finds the files of earlier processes.
        let listed = self.with_folder(Folder::unused).await;
        if let Err(error) = listed {
            tracing::warn!(%error, "the directory of a machine's tables cannot be read");
        }
        loop {
            let written = files.written.notified();
            if folder.has_files() {
                return folder;
            }
            written.await;
        }
    }

    async fn with_folder<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folder) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let files = Arc::clone(&self.host.files);
        let no_folder = || io::Error::other("the tables are in memory");
        let work = move |_: &mut _| work(files.folder().ok_or_else(no_folder)?);
        self.groups.with_store(work).await
    }

    async fn keep_sweeping(&self) {
        self.folder().await;
        let (host, mut has_failed) = (&self.host, false);
        let mut progress = host.group.shared().progress.subscribe();
        loop {
            sleep(SWEEP_INTERVAL).await;
            // Any other member may be copying a state, whose files have no handles between attempts.
            if host.online().is_ok() || host.group.shared().is_dormant() {
                let failure = self.sweep().await.err();
                if let Some(error) = failure.as_ref().filter(|_| !has_failed) {
                    tracing::warn!(%error, "the unused files of a machine's tables cannot be removed");
                }
                has_failed = failure.is_some();
            }
            // The timeout is as good a reason as a change.
            drop(timeout(IDLE_SWEEP_INTERVAL, progress.changed()).await);
        }
    }

    async fn keep_checking(&self) {
        self.folder().await;
        let mut is_urgent = false;
        loop {
            let began = Instant::now();
            let checked = self.with_folder(move |folder| {
                if !is_urgent {
                    folder.notice_changes()?;
                }
                let due = folder.next_to_check(CHECK_INTERVAL)?;
                Ok(due.map(|(id, file, is_unchecked)| (id, file.check(), is_unchecked)))
            });
            // The sweep reports a directory that cannot be read.
            let checked = checked.await.ok().flatten();
            let pause = began.elapsed() * CHECK_PAUSE_FACTOR;
            is_urgent = matches!(checked, Some((_, _, true)));
            if let Some((id, Err(damage), _)) = checked {
                self.repair(id, &damage).await;
            }
            let pause = if is_urgent {
                pause.min(CHECK_PAUSE)
            } else {
                pause.max(CHECK_PAUSE)
            };
            sleep(pause).await;
        }
    }

    /// Replaces a damaged file while the replica goes on, or else tells the replica.
    async fn repair(&self, id: u128, damage: &io::Error) {
        tracing::warn!(%damage, "a table's file is damaged; fetching another member's");
        let why = match self.fetch(id).await {
            Some(rows) => {
                let write = move |folder: &Folder| folder.write(id, rows.records());
                let Err(why) = self.with_folder(write).await else {
                    return tracing::warn!("the table's file has been repaired");
                };
                format!("{damage}, and its replacement cannot be written: {why}")
            }
            None => format!("{damage}, and no other member has supplied its rows"),
        };
        self.host.files.unrepaired.lock().push((id, why));
        // The replica looks at the list after any query, even one that fails.
        drop(
            self.host
                .ask(ReplicaQuery::Nothing, Consistency::Weak)
                .await,
        );
    }

    /// A member without a state cannot report a panic, so a skip must not wait for it.
    async fn announce_losses(&self) {
        let host = &self.host;
        let absence = Entry::Absent(vec![node(&host.group.local_id())]);
        while host.wait_for(|status| status.loss.is_some()).await {
            // After a failure, an operator can order the skip.
            drop(timeout(FETCH_PATIENCE, host.propose(&absence)).await);
            host.wait_for(|status| status.loss.is_none()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            Network, NetworkId,
            machines::{Config, Context, Machine, Member},
            network::Preset,
        },
    };

    #[derive(Default, serde::Serialize, serde::Deserialize)]
    struct Empty;

    impl Machine for Empty {
        type Command = ();
        type Outcome = ();
        type Query = ();
        type Answer = ();
        type Output = ();

        fn apply(&mut self, (): (), _: &mut Context<'_, Self>) {}

        fn query(&self, (): ()) {}
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_node_may_ask_for_files_only_once_it_is_a_member() {
        let id = NetworkId::random();
        let node = async || {
            Network::builder(id)
                .with_preset(Preset::Local)
                .build()
                .await
                .unwrap()
        };
        let (holder, other) = (node().await, node().await);
        let member = Member::<Empty>::new(&holder, "empty").unwrap();
        let connection =
            Connection::new(&other, "empty", &Config::default(), std::sync::Weak::new());
        let ask = || connection.ask(holder.local().id(), None, Request::File(1));
        let steps = async {
            member.online().await.unwrap();
            while connection.check_reachable().await.is_err() {
                sleep(FETCH_RETRY_DELAY).await;
            }
            let refusal = ask().await.unwrap_err().to_string();
            assert!(refusal.contains("only connected members"), "{refusal}");
            let second = Member::<Empty>::new(&other, "empty").unwrap();
            second.online().await.unwrap();
            while !ask()
                .await
                .is_ok_and(|response| matches!(response.answer, Answer::File(None)))
            {
                sleep(FETCH_RETRY_DELAY).await;
            }
        };
        timeout(testkit::seconds(60), steps).await.unwrap();
    }
}
