//! A server's part in a backup that it or another server coordinates.

use {
    super::{
        super::Keeper,
        wire::{Offer, Offered, Reply, Request, Selection, Step},
    },
    crate::cluster::{
        Refusal,
        positional::{self, Received},
        refusals::stopping,
    },
    core::{
        future::pending,
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    futures::future::join_all,
    mosaik_groups::{Hold, Overview, Term, naming::BACKUPS, records},
    mosaik_peers::{
        peer::PeerInfo,
        util::{GroupId, PeerId, inspection::node},
    },
    mosaik_primitives::Digest,
    mosaik_storage::{Export, Frozen},
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet},
        fs, io,
        sync::Arc,
    },
    tokio::{
        sync::watch,
        time::{Instant, sleep_until, timeout},
    },
};

/// How long a reservation outlasts the coordinator's latest request.
const LEASE: Duration = Duration::from_secs(15);
/// How long a source may take to remove deleted values.
pub(super) const REMOVE_DELETED_TIMEOUT: Duration = Duration::from_mins(2);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// The size of a page. Only one is under way at a time, so that commits on the same connection wait
/// little.
const PAGE_BYTES: usize = 1 << 20;

/// The lineage and term of each group that this server leads.
type Terms = BTreeMap<GroupId, (Digest, Term)>;

#[derive(Default)]
enum Stage {
    #[default]
    Idle,
    Held(Hold, Terms),
    Frozen(Box<Frozen>),
    Exporting(Box<Export>),
}

struct Session {
    backup: Digest,
    coordinator: PeerId,
    renewed_at: Mutex<Instant>,
    is_ready: AtomicBool,
    /// The topics that each group has had during the session. A frozen log may still need the files
    /// of a topic that has left it since.
    topics: Mutex<BTreeMap<GroupId, BTreeSet<GroupId>>>,
    /// The sequence number of the latest request, and the stage that it has left for the next one.
    stage: Mutex<(u64, Stage)>,
}

impl Session {
    fn begin_request(&self, turn: u64) -> io::Result<Stage> {
        let (latest, stage) = &mut *self.stage.lock();
        if turn <= *latest {
            return Err(io::Error::other("the request is late"));
        }
        *latest = turn;
        Ok(core::mem::take(stage))
    }

    fn end_request(&self, turn: u64, next: Stage) -> io::Result<()> {
        let (latest, stage) = &mut *self.stage.lock();
        if turn != *latest {
            return Err(io::Error::other("a later request has begun"));
        }
        *stage = next;
        Ok(())
    }

    async fn expired(&self) {
        let deadline = || *self.renewed_at.lock() + LEASE;
        while Instant::now() < deadline() {
            sleep_until(deadline()).await;
        }
    }
}

struct Source {
    keeper: Arc<Keeper>,
    session: watch::Sender<Option<Arc<Session>>>,
}

impl Keeper {
    pub(in crate::cluster::keeper) async fn serve_backups(self: &Arc<Self>) {
        let source = Arc::new(Source {
            keeper: Arc::clone(self),
            session: watch::Sender::new(None),
        });
        let weak = Arc::downgrade(&source);
        let handler = self.node.functions.handler().with_function_id(BACKUPS);
        let handler = handler.serve(move |request: Received<Request>, context| {
            let source = weak.upgrade();
            positional::reply(async move {
                let (request, source) = (request.known()?, source.ok_or_else(stopping)?);
                let reply = source.answer(request, context.caller_info()).await;
                reply.map_err(|error| Refusal::offline(error.to_string()))
            })
        });
        let _handler = handler.expect("a node that is starting has no other handlers");
        let mut sessions = source.session.subscribe();
        loop {
            let current = sessions.borrow_and_update().clone();
            tokio::select! {
                Ok(()) = sessions.changed() => {}
                () = source.keep(current) => {}
            }
        }
    }
}

impl Source {
    /// Keeps the server's files and leaders in place until the session's lease runs out.
    async fn keep(&self, session: Option<Arc<Session>>) {
        let Some(session) = session else {
            return pending().await;
        };
        let prepared = async {
            let removed = timeout(
                REMOVE_DELETED_TIMEOUT,
                self.keeper.remove_deleted_values(false),
            )
            .await;
            if let Err(why) = removed.map_err(io::Error::from).flatten() {
                warn!("the backup may contain values that were deleted: {why}");
            }
            let _files = self.keeper.item_files.write().await;
            self.note_topics(&session);
            session.is_ready.store(true, Ordering::Release);
            pending::<()>().await;
        };
        tokio::select! {
            () = prepared => {}
            () = session.expired() => self.end(&session),
        }
    }

    fn end(&self, session: &Arc<Session>) {
        self.session.send_if_modified(|current| {
            let ended = current.take_if(|current| Arc::ptr_eq(current, session));
            ended.is_some()
        });
    }

    fn note_topics(&self, session: &Session) {
        let mut found = Vec::new();
        for Overview { config, shared, .. } in self.keeper.node.groups.overview() {
            let topics = shared.topics.get().into_iter().flat_map(|log| log.topics());
            found.extend(topics.map(|topic| (*config.group_id(), topic)));
        }
        // The registry also knows the topics of the logs that are not open.
        let state = self.keeper.state.borrow();
        let listed = state.descriptions.keys();
        let listed = listed.filter(|id| state.topic_name(id).is_some());
        found.extend(listed.map(|topic| (state.group_of(topic), *topic)));
        drop(state);
        let mut topics = session.topics.lock();
        for (group, topic) in found {
            topics.entry(group).or_default().insert(topic);
        }
    }

    fn reserve(&self, backup: Digest, coordinator: PeerId, epoch: u64) -> io::Result<Reply> {
        if self.keeper.identity().map(|own| own.epoch.id) != Some(epoch) {
            return Err(io::Error::other("the server is in another epoch"));
        }
        let is_reserved = self.session.send_if_modified(|current| {
            let is_free = current.is_none();
            current.get_or_insert_with(|| {
                Arc::new(Session {
                    backup,
                    coordinator,
                    renewed_at: Mutex::new(Instant::now()),
                    is_ready: AtomicBool::new(false),
                    topics: Mutex::default(),
                    stage: Mutex::default(),
                })
            });
            is_free
        });
        Ok(if is_reserved {
            Reply::Done
        } else {
            Reply::Wait
        })
    }

    async fn answer(&self, request: Request, peer: &PeerInfo) -> io::Result<Reply> {
        let Request { backup, turn, step } = request;
        let (keeper, caller) = (&self.keeper, *peer.id());
        let is_server = keeper.is_server(peer) || !peer.is_guest() && node(&caller) == keeper.id;
        if !is_server || !keeper.state.borrow().is_in_service(&node(&caller)) {
            return Err(io::Error::other("only a server in service makes backups"));
        }
        if let Step::Reserve(epoch) = step {
            return self.reserve(backup, caller, epoch);
        }
        let session = self.session.borrow().clone();
        let session = session
            .filter(|session| (session.backup, session.coordinator) == (backup, caller))
            .ok_or_else(|| io::Error::other("the server's reservation has ended"))?;
        *session.renewed_at.lock() = Instant::now();
        match step {
            Step::End => self.end(&session),
            _ if !session.is_ready.load(Ordering::Acquire) => return Ok(Reply::Wait),
            Step::Renew => {}
            step => {
                let stage = session.begin_request(turn)?;
                let (next, reply) = Box::pin(self.advance(&session, stage, step)).await?;
                return session.end_request(turn, next).map(|()| reply);
            }
        }
        Ok(Reply::Done)
    }

    async fn advance(
        &self,
        session: &Session,
        stage: Stage,
        step: Step,
    ) -> io::Result<(Stage, Reply)> {
        let groups = &self.keeper.node.groups;
        match (step, stage) {
            (Step::Hold, earlier) => {
                drop(earlier);
                let led = groups.overview().into_iter();
                let led = led.filter_map(|group| Some((*group.id(), group.led_term()?)));
                let terms = led.collect();
                let hold = groups.hold().await;
                let hold = hold.ok_or_else(|| io::Error::other("the server is stopping"))?;
                Ok((Stage::Held(hold, terms), Reply::Done))
            }
            (Step::Release, stage) => {
                let held = match stage {
                    Stage::Held(hold, terms) => hold.release().await.zip(Some(terms)),
                    _ => None,
                };
                let (frozen, offer) = self.offer(session, held).await?;
                Ok((Stage::Frozen(Box::new(frozen)), Reply::Offer(offer)))
            }
            (
                Step::Export(Selection {
                    groups: ids,
                    topics,
                }),
                Stage::Frozen(frozen),
            ) => {
                let export = groups
                    .with_store(move |_| frozen.export(ids, &topics).map_err(io::Error::other));
                Ok((Stage::Exporting(Box::new(export.await?)), Reply::Done))
            }
            (Step::Page, Stage::Exporting(mut export)) => {
                let read = groups.with_store(move |_| {
                    let page = export.next_page(PAGE_BYTES).map_err(io::Error::other)?;
                    Ok((Stage::Exporting(export), Reply::Page(page.into())))
                });
                read.await
            }
            _ => Err(io::Error::other("the request is out of order")),
        }
    }

    /// Returns the groups in which a majority confirms that the term is still the same. No other
    /// server can have committed anything in them during the hold.
    async fn confirm(&self, terms: &Terms) -> BTreeSet<GroupId> {
        let groups = self.keeper.node.groups.overview().into_iter();
        let confirmed = groups.map(|group| async move {
            let id = *group.id();
            let before = terms.get(&id)?;
            let now = timeout(CONFIRM_TIMEOUT, group.confirmed_term()).await;
            (now.ok()?? == *before).then_some(id)
        });
        join_all(confirmed).await.into_iter().flatten().collect()
    }

    /// Freezes the store unless the hold has, and describes its copies. Even after a failed hold,
    /// they are of use for the groups that have no better copy.
    async fn offer(
        &self,
        session: &Session,
        held: Option<(Frozen, Terms)>,
    ) -> io::Result<(Frozen, Offer)> {
        let (frozen, terms) = held.unzip();
        let led = self.confirm(&terms.unwrap_or_default()).await;
        let groups = &self.keeper.node.groups;
        let read = groups.with_store(move |store| {
            let frozen = frozen.map_or_else(|| store.freeze(), Ok);
            let frozen = frozen.map_err(io::Error::other)?;
            let stored = frozen.groups().map_err(io::Error::other)?;
            let sizes = frozen.topic_bytes().map_err(io::Error::other)?;
            let records = match fs::read(store.directory().join(records::FILE)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
                read => read?,
            };
            Ok((frozen, stored, sizes, records))
        });
        let (frozen, stored, sizes, records) = read.await?;
        self.note_topics(session);
        let open = groups.overview().into_iter();
        let open: BTreeMap<_, _> = open.map(|group| (*group.id(), group)).collect();
        let all_topics = session.topics.lock().clone();
        let stored = stored
            .into_iter()
            .filter(|(_, state, _)| state.last.index > 0);
        let copies = stored.map(|(id, state, bytes)| {
            let (group, topics) = (open.get(&id), all_topics.get(&id));
            let topics = topics.cloned().unwrap_or_default();
            Offered {
                id,
                name: group.map_or_default(|group| group.config.subject().name),
                is_led: led.contains(&id),
                is_disputed: group.is_some_and(|group| group.shared.is_disputed()),
                last: (state.last.term, state.last.index),
                note: self.keeper.copies.note(&id),
                bytes,
                item_bytes: topics.iter().filter_map(|topic| sizes.get(topic)).sum(),
                topics,
                is_complete: group
                    .and_then(|group| group.shared.topics.get())
                    .is_some_and(|topics| topics.incomplete(false).is_none()),
            }
        });
        let offer = Offer {
            copies: copies.collect(),
            records: records.into(),
        };
        Ok((frozen, offer))
    }
}
