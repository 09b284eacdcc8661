//! A server's answers to [`Cluster`](super::Cluster).

use {
    super::{
        RETRY_DELAY, granting,
        transfer::no_machines,
        wire::{Answer, Head, Reply, Request},
    },
    crate::{
        calls::{self, Asker, Call, ObjectRef, Outlet, Piece, Refusal},
        collections::CollectionServer,
        forwarding::ForwardedRequest,
        object::{Details, Error, Object, ObjectState, rule_names},
        registry::{described_ids, description_of},
        server::already_running,
        topics,
    },
    bytes::Bytes,
    core::time::Duration,
    futures::future::join_all,
    mosaik_groups::naming::{ADMIN, ERRANDS, EXPORT, RELAYED_EXPORT},
    mosaik_node::{
        Network,
        cluster::{
            Keeper, RoleError,
            positional::{Received, pack, reply},
        },
    },
    mosaik_peers::{
        discovery::Discovery,
        util::{GroupId, slots::Slots},
    },
    mosaik_state::{
        cluster::{
            Generation, MachineDescription, Stamp,
            grants::Need,
            registry::{Command, Standing, name_of},
        },
        request::{self, Class, Repeat},
    },
    std::sync::Arc,
    tokio::{
        sync::mpsc,
        time::{Instant, sleep, timeout},
    },
};

const MAX_CALLS: usize = 8_192;
const PAGE_OBJECTS: usize = 128;
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an import waits for a new collection to open.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Admin {
    pub(super) keeper: Arc<Keeper>,
    discovery: Discovery,
    pub(super) collections: Arc<CollectionServer>,
    pub(super) topics: Arc<topics::TopicServer>,
    listings: Slots,
    exports: Slots,
    /// Separate from `exports`, because two servers could otherwise each wait for a slot of the
    /// other.
    relayed_exports: Slots,
}

/// Serves the functions until the result is dropped.
pub(crate) fn serve(
    network: &Network,
    keeper: &Arc<Keeper>,
    collections: &Arc<CollectionServer>,
    topics: &Arc<topics::TopicServer>,
) -> Result<impl Send + Sync + use<>, RoleError> {
    let admin = Arc::new(Admin {
        keeper: Arc::clone(keeper),
        discovery: network.discovery().clone(),
        collections: Arc::clone(collections),
        topics: Arc::clone(topics),
        listings: Slots::new(16, 2),
        exports: Slots::new(4, 1),
        relayed_exports: Slots::new(4, 4),
    });
    let (weak, other) = (Arc::downgrade(&admin), Arc::downgrade(&admin));
    let requests = calls::handler(network.functions(), ADMIN, MAX_CALLS);
    let requests = requests.serve(move |call: Received<Call<Request>>, context| {
        let admin = weak.upgrade();
        reply(async move {
            let (call, admin) = (call.known()?, admin.ok_or_else(stopping)?);
            let asker = Asker::new(&call, context.caller_info());
            Box::pin(admin.reply(call, &asker)).await
        })
    });
    let forwarded = calls::handler(network.functions(), ERRANDS, MAX_CALLS);
    let forwarded = forwarded.serve(move |call: Received<Call<ForwardedRequest>>, context| {
        let admin = other.upgrade();
        reply(async move {
            let (call, admin) = (call.known()?, admin.ok_or_else(stopping)?);
            let asker = Asker::new(&call, context.caller_info());
            Box::pin(admin.run_forwarded(call, &asker))
                .await
                .map_err(Refusal::from)
        })
    });
    let exports = [(EXPORT, false), (RELAYED_EXPORT, true)].map(|(id, is_relayed)| {
        let (weak, tasks) = (Arc::downgrade(&admin), network.discovery().tasks().clone());
        let handler = calls::handler(network.functions(), id, MAX_CALLS);
        let served = handler.serve_stream(move |call: Received<Call<ObjectRef>>, context| {
            let (admin, peer) = (weak.upgrade(), context.caller_info().clone());
            let (sender, mut pieces) = mpsc::channel(1);
            let task = tasks.spawn_owned(async move {
                let out = Outlet(sender);
                let done = async {
                    let (call, admin) = (call.known()?, admin.ok_or_else(stopping)?);
                    let asker = Asker::new(&call, &peer);
                    if is_relayed {
                        Box::pin(admin.export_to_server(&call, &asker, &out)).await?;
                    } else {
                        admin.export_while_granted(&call, &asker, &out).await?;
                    }
                    Ok(Piece::End)
                }
                .await;
                // The client may have gone.
                let _ = out.0.send(done).await;
            });
            futures::stream::poll_fn(move |cx| {
                let _running = &task;
                pieces.poll_recv(cx).map(|piece| piece.map(pack))
            })
        });
        served.ok()
    });
    let handlers = requests
        .ok()
        .zip(forwarded.ok())
        .filter(|_| exports.iter().all(Option::is_some));
    Ok((handlers.ok_or_else(already_running)?, exports, admin))
}

fn stopping() -> Error {
    Error::Unavailable("the server is stopping".to_owned())
}

pub(super) fn unknown<E>(refusal: &request::Refusal<E>) -> Error {
    Error::Unknown(format!("{}; the change may still happen", refusal.detail))
}

/// One request, as admission sees it.
struct Incoming<'a> {
    admin: &'a Admin,
    asker: &'a Asker,
    request: Request,
}

impl request::Request for Incoming<'_> {
    type Answer = Answer;
    type Error = Error;

    fn class(&self) -> Class {
        match &self.request {
            Request::Hello => Class::Handshake,
            request if request.repeat() == Repeat::Freely => Class::Read,
            _ => Class::Write,
        }
    }

    fn stamp(&self, expected: Option<Stamp>, is_handshake: bool) -> Result<Option<Stamp>, Refusal> {
        Ok(self.admin.keeper.stamp(None, expected, is_handshake)?)
    }

    async fn check_grants(&mut self) -> Result<(), Refusal> {
        let keeper = &self.admin.keeper;
        keeper.refresh().await?;
        Ok(granting::permit(keeper, &self.asker.peer, &self.request).await?)
    }

    /// Does nothing. A request can concern many objects, so `answer` checks the rules of each.
    async fn check_tickets(&mut self) -> Result<(), Refusal> {
        Ok(())
    }

    async fn execute(&mut self, stamp: Option<Stamp>) -> Result<Answer, Refusal> {
        stamp.ok_or_else(starting)?;
        Ok(self.admin.answer(self.request.clone(), self.asker).await?)
    }
}

fn starting() -> Error {
    Error::Unavailable("the server is starting".to_owned())
}

impl Admin {
    async fn reply(&self, call: Call<Request>, asker: &Asker) -> Result<Reply, Refusal> {
        let mut incoming = Incoming {
            admin: self,
            asker,
            request: call.body,
        };
        let (stamp, answer) = request::admit(&mut incoming, call.history).await?;
        Ok((stamp.ok_or_else(starting)?, answer))
    }

    async fn answer(&self, request: Request, asker: &Asker) -> Result<Answer, Error> {
        Ok(match request {
            Request::Grants => Answer::Grants(granting::list(&self.keeper, &asker.peer)?),
            Request::Change(change) => granting::change(&self.keeper, &asker.peer, change)
                .await
                .map(|()| Answer::Done)?,
            Request::Hello => Answer::Done,
            Request::List(name, after) => self.list(name.as_deref(), after, asker).await,
            Request::Drop(targets) => {
                self.drop(&targets, asker).await?;
                self.erasing()
            }
            Request::Purge => {
                self.keeper
                    .execute(Command::Purge)
                    .await
                    .map_err(|refusal| unknown(&refusal))?;
                self.keeper
                    .audit(&asker.peer, format_args!("purged the deleted values"));
                self.erasing()
            }
            Request::Erased(upto) => self.erased(upto).await,
            Request::Check(head) => self.check(&head, asker).await.map(|()| Answer::Done)?,
            Request::Begin(head) => Answer::Begun(self.begin(head, asker).await?),
            Request::Import(target, commands) => self
                .import(target, commands, asker)
                .await
                .map(|()| Answer::Done)?,
        })
    }

    pub(super) fn object(&self, id: GroupId) -> Option<(Object, Details)> {
        let state = self.keeper.state.borrow();
        let ((object, details), listed) = (
            Object::described(id, state.descriptions.get(&id)?).ok()?,
            state.directory.objects.get(&id)?,
        );
        Some((
            Object {
                generation: listed.generation,
                last_used_ms: Some(listed.used_at).filter(|at| *at > 0),
                ..object
            },
            details,
        ))
    }

    pub(super) fn target(&self, (id, generation): ObjectRef) -> Result<(Object, Details), Error> {
        self.object(id)
            .filter(|(object, _)| object.generation == generation)
            .ok_or_else(|| Error::NotFound("the object has been dropped meanwhile".to_owned()))
    }

    fn objects(
        &self,
        name: Option<&str>,
        after: Option<GroupId>,
        asker: &Asker,
    ) -> Vec<(Object, Details)> {
        described_ids(&self.keeper)
            .into_iter()
            .filter(|id| Some(*id) > after)
            .filter(|id| self.keeper.allows(&asker.peer, Need::See, id))
            .filter(|id| !self.keeper.hides(id, &asker.peer))
            .filter_map(|id| self.object(id))
            .filter(|(object, _)| name.is_none_or(|name| object.has_name(name)))
            .take(PAGE_OBJECTS)
            .collect()
    }

    async fn list(&self, name: Option<&str>, after: Option<GroupId>, asker: &Asker) -> Answer {
        let _permit = self.listings.acquire(*asker.peer.id()).await;
        let page = self.objects(name, after, asker);
        let (count, more_after) = (
            page.len(),
            page.get(PAGE_OBJECTS - 1).map(|(object, _)| object.id),
        );
        let described = page
            .into_iter()
            .map(|(mut object, details)| async move {
                let has_only_secret = matches!(&details, Details::Collection(description) if description.tickets.is_empty());
                match self.describe(&mut object, &details, asker).await {
                    Ok(()) => {}
                    Err(Error::NotAllowed(_)) if name.is_none() && !has_only_secret => return None,
                    Err(Error::NotAllowed(_)) => {
                        (object.state, object.last_used_ms) = (ObjectState::Unreadable, None);
                    }
                    Err(_) => object.state = ObjectState::Unavailable,
                }
                Some(object)
            });
        let objects: Vec<_> = join_all(described).await.into_iter().flatten().collect();
        Answer::Objects {
            hidden: (count - objects.len()) as u64,
            objects,
            more_after,
        }
    }

    /// Adds the object's rules to `object`. If `asker` meets them, also adds the object's types,
    /// size and state.
    async fn describe(
        &self,
        object: &mut Object,
        details: &Details,
        asker: &Asker,
    ) -> Result<(), Error> {
        object.servers = self.keeper.holder_names(&object.id);
        match details {
            Details::Topic => self.topics.describe_rules(object, &asker.peer).await?,
            Details::Collection(description) => {
                object.set_rules(description);
                self.collections
                    .check_access(description, &description.tickets, asker)
                    .await?;
            }
            Details::Machine(MachineDescription { tickets, .. }) => {
                object.rules = rule_names("ticket", tickets);
                self.collections.check_asker(tickets, asker).await?;
            }
        }
        object.set_types(details);
        self.measure(object, details).await
    }

    /// Exports an object for a server that has checked its client's rights.
    async fn export_to_server(
        &self,
        call: &Call<ObjectRef>,
        asker: &Asker,
        out: &Outlet,
    ) -> Result<(), Error> {
        let _permit = self.relayed_exports.acquire(*asker.peer.id()).await;
        self.admit_server(call, asker).await?;
        let (object, details) = self.target(call.body)?;
        // Fail before the first piece unless this replica is up to date, so that the other server
        // can still try the next holder.
        self.is_blank_here(object.id).await?;
        out.send_piece(Piece::Object(object.id, Bytes::new()))
            .await?;
        self.export_here(&object, &details, out).await?;
        self.keeper
            .stamp(None, call.history, false)
            .map(drop)
            .map_err(Error::from)
    }

    async fn export_while_granted(
        &self,
        call: &Call<ObjectRef>,
        asker: &Asker,
        out: &Outlet,
    ) -> Result<(), Error> {
        let permit = async || {
            granting::permit_on(
                &self.keeper,
                &self
                    .discovery
                    .entry(asker.peer.id())
                    .unwrap_or_else(|| asker.peer.clone()),
                Need::Read,
                &call.body.0,
            )
            .await
        };
        let mut export = Box::pin(self.export(call, asker, out));
        loop {
            permit().await?;
            if let Ok(done) = timeout(POLL_TIMEOUT, &mut export).await {
                return done;
            }
        }
    }

    async fn export(
        &self,
        call: &Call<ObjectRef>,
        asker: &Asker,
        out: &Outlet,
    ) -> Result<(), Error> {
        let _permit = self.exports.acquire(*asker.peer.id()).await;
        self.keeper.stamp(None, call.history, false)?;
        let (object, details) = self.target(call.body)?;
        // Check access before sending the description, which contains the collection's secret.
        match &details {
            Details::Collection(description) => {
                self.collections
                    .check_access(description, &description.tickets, asker)
                    .await?;
            }
            Details::Topic => {
                self.topics
                    .authorize(&object.name, Need::Read, &asker.peer)
                    .await?;
            }
            Details::Machine(_) => return Err(no_machines()),
        }
        let bytes = description_of(&self.keeper, &object.id);
        out.send_piece(Piece::Object(object.id, bytes.unwrap_or_default().into()))
            .await?;
        if self.is_elsewhere(&object.id) {
            self.relay_export(call.body, out).await?;
        } else {
            self.export_here(&object, &details, out).await?;
        }
        self.keeper.stamp(None, call.history, false)?;
        self.target(call.body).map(drop)
    }

    async fn check(&self, head: &Head, asker: &Asker) -> Result<(), Error> {
        let holders: Vec<_> = self
            .keeper
            .state
            .borrow()
            .directory
            .named(&name_of(&head.description))
            .filter(|(_, object)| object.standing > Standing::Unwritten)
            .map(|(id, _)| id)
            .collect();
        let is_used = match holders[..] {
            [] => false,
            [own] if own == head.id => !self.is_blank(own).await?,
            _ => true,
        };
        if is_used {
            return Err(Error::InUse("the name is in use; remove it with `mosaik drop` first, or import only other names".to_owned()));
        }
        match Object::described(head.id, &head.description)? {
            (_, Details::Machine(_)) => Err(no_machines()),
            (_, Details::Collection(description)) => {
                self.collections
                    .check_import(&head.id, &description, &asker.peer)
                    .await
            }
            (object, Details::Topic) => {
                self.topics
                    .check_import(&object.name, &head.id, &head.first, &asker.peer)
                    .await
            }
        }
    }

    async fn begin(&self, head: Head, asker: &Asker) -> Result<Generation, Error> {
        self.check(&head, asker).await?;
        let id = head.id;
        self.create(head, asker).await.map_err(|why| {
            match self.keeper.state.borrow().directory.objects.get(&id) {
                Some(object) if object.standing > Standing::Unwritten => Error::Unknown(format!(
                    "{why}. If `mosaik ls` shows it as empty, drop it and import it again"
                )),
                _ => why,
            }
        })
    }

    async fn create(&self, head: Head, asker: &Asker) -> Result<Generation, Error> {
        let ((object, details), deadline) = (
            Object::described(head.id, &head.description)?,
            Instant::now() + BEGIN_TIMEOUT,
        );
        loop {
            match self.prepare(&object, &details, asker).await {
                Err(Error::Unavailable(_)) if Instant::now() < deadline => sleep(RETRY_DELAY).await,
                begun => break begun?,
            }
        }
        self.keeper
            .audit(&asker.peer, format_args!("began to import the {object}"));
        let generation = self
            .object(head.id)
            .map_or_default(|(object, _)| object.generation);
        self.import((head.id, generation), vec![head.first], asker)
            .await
            .map(|()| generation)
    }

    async fn import(
        &self,
        target: ObjectRef,
        commands: Vec<Bytes>,
        asker: &Asker,
    ) -> Result<(), Error> {
        match self.target(target)? {
            (_, Details::Machine(_)) => return Err(no_machines()),
            (object, Details::Collection(description)) => {
                self.collections
                    .check_access(&description, &[], asker)
                    .await?;
                self.collections
                    .check_import(&object.id, &description, &asker.peer)
                    .await?;
            }
            (object, Details::Topic) => {
                self.topics
                    .authorize(&object.name, Need::Manage, &asker.peer)
                    .await?;
            }
        }
        self.fill(target, commands).await
    }
}
