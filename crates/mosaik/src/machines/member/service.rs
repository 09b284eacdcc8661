//! [`Service`]: admits and answers the requests of a machine's clients.

use {
    super::{adapter::ReplicaQuery, copies::Copies, host::Host, unsent::Unsent},
    crate::machines::{
        Error, Types,
        client::Connection,
        wire::{Answer, Call, MAX_BATCH, Refusal, Request, Response},
    },
    bytes::Bytes,
    core::{sync::atomic::Ordering, time::Duration},
    mosaik_groups::Consistency,
    mosaik_machines::{
        Batch, Build, Caller, Encoded, Entry, Order, Origin, PartName, Refused, Reply, Shard,
    },
    mosaik_messaging::functions::Functions,
    mosaik_node::cluster::Keeper,
    mosaik_peers::{
        credentials::Holder,
        discovery::Discovery,
        peer::PeerInfo,
        tickets::{Denial, Policy},
        util::{PeerId, inspection::node, prefix, spawn_blocking},
    },
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::{
            Stamp,
            grants::{Need, Target},
        },
        request::{self, Class, admit},
        topics::Turn,
    },
    std::sync::{Arc, Weak},
    tokio::time::timeout,
};

/// How long a request waits for outputs, or for the voters' statements.
pub(in crate::machines) const POLL: Duration = Duration::from_secs(2);

pub(in crate::machines) struct Service {
    /// One for each shard, in order.
    pub(super) hosts: Arc<[Host]>,
    pub(super) build: Build,
    pub(super) discovery: Discovery,
    pub(super) functions: Functions,
    /// Set if the node is a server.
    pub(super) keeper: Option<Weak<Keeper>>,
    pub(super) target: Target,
    pub(super) clients: Policy,
    /// Reaches the shards that this node does not hold.
    pub(super) machine: Arc<Connection>,
    pub(super) unsent: Unsent,
    pub(super) copies: Copies,
}

/// Checks the current tickets of a client or a member.
pub(in crate::machines) async fn check_tickets(
    discovery: &Discovery,
    policy: &Policy,
    peer: &PeerInfo,
) -> Result<(), Refusal> {
    if !policy.needs_tickets() {
        return Ok(());
    }
    let current = discovery.entry(peer.id());
    let decided =
        policy.admit_when_decided(current.as_ref().unwrap_or(peer), discovery.links().limits());
    decided.await.map(drop).map_err(|why| {
        if why == Denial::UNDECIDED || why == Denial::PENDING {
            Refusal::offline("a ticket is being checked")
        } else {
            Error::NotAllowed(format!("the machine requires a ticket ({why})")).into()
        }
    })
}

/// Derives a session or an id that only its `owner` can use.
fn scoped_to(owner: &[u8], number: u128) -> u128 {
    let digest = Digest::hash(owner).derive(number.to_le_bytes());
    u128::from_le_bytes(prefix(&digest))
}

fn service_name(holder: Option<Holder>) -> Option<String> {
    match holder {
        Some(Holder::Service(name)) => Some(name),
        _ => None,
    }
}

fn check_count(commands: usize) -> Result<(), Error> {
    let too_many = || Error::Invalid("the batch has too many commands".to_owned());
    (commands <= MAX_BATCH).ok_or_else(too_many)
}

/// One request, as admission sees it.
struct Incoming<'a> {
    service: &'a Service,
    host: &'a Host,
    /// Whether the request may run on `host`.
    has_shard: bool,
    keeper: Option<Arc<Keeper>>,
    /// `None` for the member's own handle, which has all rights.
    client: Option<&'a PeerInfo>,
    class: Class,
    need: Need,
    types: Option<u64>,
    lineage: Option<Digest>,
    /// `None` once the request has been executed.
    request: Option<Request>,
}

impl request::Request for Incoming<'_> {
    type Answer = Answer;
    type Error = Error;

    fn class(&self) -> Class {
        self.class
    }

    fn stamp(&self, expected: Option<Stamp>, is_handshake: bool) -> Result<Option<Stamp>, Refusal> {
        let Some(keeper) = &self.keeper else {
            return Ok(None);
        };
        let stamp = keeper.stamp(None, expected, is_handshake);
        Ok(stamp.map_err(|refusal| refusal.final_if(false))?)
    }

    async fn check_grants(&mut self) -> Result<(), Refusal> {
        let (Some(keeper), Some(client)) = (&self.keeper, self.client) else {
            return Ok(());
        };
        keeper
            .permit(client, self.need, &self.service.target)
            .await?;
        let action = match self.need {
            Need::Manage => {
                "activate a machine's version, resume it, accept its loss or erase its history"
            }
            Need::Audit => "read a machine's history or export it",
            _ => return Ok(()),
        };
        keeper.check_operator(client, action).await?;
        Ok(())
    }

    async fn check_tickets(&mut self) -> Result<(), Refusal> {
        // Skip the check for `Request::Pair`. Only servers get an answer to it, and they have met
        // the rules as members.
        let Some(client) = self
            .client
            .filter(|_| !matches!(self.request, Some(Request::Pair(_))))
        else {
            return Ok(());
        };
        let Service {
            discovery, clients, ..
        } = self.service;
        let checked = check_tickets(discovery, clients, client).await;
        if checked.is_ok() || client.is_guest() {
            return checked;
        }
        // The client's new ticket may still be on its way.
        Box::pin(discovery.refresh(*client.id())).await;
        check_tickets(discovery, clients, client).await
    }

    async fn execute(&mut self, _: Option<Stamp>) -> Result<Answer, Refusal> {
        let request = self.request.take().expect("a request is executed once");
        if let Some(keeper) = &self.keeper {
            keeper.touch(self.host.group.id(), false);
        }
        if !self.has_shard {
            // A member that has yet to read its data may have the wrong number of shards.
            self.service.online(self.host)?;
            return Ok(Answer::OtherShards);
        }
        Ok(self
            .service
            .answer(self.host, request, self.types, self.lineage, self.client)
            .await?)
    }
}

impl Service {
    /// Returns the node's keeper, unless the node is no server or is stopping.
    pub(super) fn live_keeper(&self) -> Option<Arc<Keeper>> {
        self.keeper.as_ref()?.upgrade()
    }

    /// Like [`Host::online`], but names the servers of a shard that this one does not hold.
    fn online(&self, host: &Host) -> Result<Types, Error> {
        host.online().map_err(|why| {
            let keeper = self.live_keeper();
            match keeper.and_then(|keeper| keeper.check_keeps(host.group.id()).err()) {
                Some(elsewhere) => Error::Unavailable(elsewhere.to_string()),
                None => why,
            }
        })
    }

    /// Returns the shard that answers a call, and whether the call may run there.
    fn choose(&self, call: &Call) -> (&Host, bool) {
        let named = call.shard.and_then(|shard| {
            let host = self.hosts.get(shard.index as usize);
            host.filter(|host| host.shard == shard)
        });
        match (named, &*self.hosts) {
            (Some(host), _) => (host, true),
            (None, [only]) => (only, call.shard.is_none()),
            (None, all) => {
                let online = all.iter().find(|host| host.online().is_ok());
                let is_for_any = call.request.is_for_any_shard();
                (
                    online.unwrap_or(&all[0]),
                    call.shard.is_none() && is_for_any,
                )
            }
        }
    }

    #[mosaik_macros::precompiled]
    pub(in crate::machines) async fn reply(
        &self,
        call: Call,
        client: Option<&PeerInfo>,
    ) -> Result<Response, Refusal> {
        let keeper = self.keeper.as_ref().map(|keeper| {
            keeper
                .upgrade()
                .ok_or_else(|| Refusal::offline("the server is stopping"))
        });
        let (host, has_shard) = self.choose(&call);
        let mut incoming = Incoming {
            service: self,
            host,
            has_shard,
            keeper: keeper.transpose()?,
            client,
            class: call.request.class(),
            need: call.request.need(),
            types: call.types,
            lineage: call.lineage,
            request: Some(call.request),
        };
        let (history, answer) = admit(&mut incoming, call.history).await?;
        let (leader, index) = (host.group.leader(), host.index.load(Ordering::Relaxed));
        let lineage = host.lineage();
        let status = host.status.borrow();
        let is_other = |encoded: &Encoded| Some(encoded.types) != call.types;
        let has_other_versions = status.versions.last().map(Types::id) != call.types
            || matches!(&answer, Answer::Executed { outcomes, .. } if outcomes.iter().flatten().any(is_other));
        Ok(Response {
            history,
            lineage,
            leader: leader.as_ref().map(node),
            index,
            versions: if has_other_versions {
                status.versions.clone()
            } else {
                Vec::new()
            },
            answer,
            shards: host.shard.count,
        })
    }

    async fn answer(
        &self,
        host: &Host,
        request: Request,
        types: Option<u64>,
        lineage: Option<Digest>,
        client: Option<&PeerInfo>,
    ) -> Result<Answer, Error> {
        // These need no leader.
        match request {
            Request::File(id) => return self.file(host, id, client).await,
            Request::Export(next @ Some(_)) => return self.part(host, client, next).await,
            _ => {}
        }
        let active = self.online(host)?;
        Ok(match request {
            Request::File(_) => unreachable!("the request has been answered"),
            Request::Pair(glance) => {
                let keeper = self.live_keeper();
                // Clients must not read the commands between shards.
                if !keeper
                    .is_some_and(|keeper| client.is_none_or(|client| keeper.is_server(client)))
                {
                    return Err(Error::Unavailable(
                        "only connected servers may ask".to_owned(),
                    ));
                }
                Box::pin(host.answer_pair_request(glance, self.functions.closing())).await?
            }
            Request::Hello => Answer::Done,
            Request::History(reading) => {
                Box::pin(host.history(reading, self.functions.closing())).await?
            }
            Request::ForgetHistory => {
                host.propose(&Entry::Forget).await?;
                self.audit(host, client, format_args!("erased the history of"));
                Answer::Resumed(1)
            }
            Request::Export(_) => {
                self.audit(host, client, format_args!("exported"));
                self.part(host, client, None).await?
            }
            Request::Version => {
                host.ask(ReplicaQuery::Nothing, Consistency::Strong).await?;
                Answer::Done
            }
            Request::Execute(..)
            | Request::Query(_)
            | Request::RouteCommands(_)
            | Request::RouteQuery(_)
                if types != Some(active.id()) =>
            {
                Answer::OtherVersion
            }
            Request::Execute(turn, orders) => match host.lineage() {
                Some(own) if lineage == Some(own) => {
                    self.execute(host, &active, &own, turn, orders, client)
                        .await?
                }
                _ => Answer::OtherVersion,
            },
            Request::Unsent(turn, count) => self.unsent.next(self.id_of(client), &turn, count),
            Request::Query(bytes) => {
                let (types, sender) = (active.id(), service_name(self.holder(client)));
                let query = Encoded { types, bytes };
                let answer = host.clone().answer(query, sender, Consistency::Strong);
                answer.await?.map_or(Answer::OtherVersion, Answer::Answered)
            }
            Request::RouteCommands(commands) => {
                check_count(commands.len())?;
                let route =
                    |bytes: &Bytes| self.build.route_command(&active, bytes, host.shard.count);
                Answer::Routes(commands.iter().map(route).collect())
            }
            Request::RouteQuery(bytes) => Answer::Routes(vec![self.build.route_query(
                &active,
                &bytes,
                host.shard.count,
            )]),
            Request::PrepareActivation(version) => {
                let entry = host.prepare_activation(version).await?;
                entry.map_or(Answer::Done, |_| Answer::Prepared)
            }
            Request::Resume => {
                let has_resumed = host.resume().await?;
                if has_resumed {
                    self.audit(host, client, format_args!("resumed"));
                }
                Answer::Resumed(has_resumed.into())
            }
            Request::Outputs(_) if self.keeper.is_some() => Answer::InTopic,
            Request::Outputs(count) => self.outputs(host, count).await?,
            Request::Activate(version) => {
                host.activate(version).await?;
                self.audit(host, client, format_args!("activated version {version} of"));
                Answer::Done
            }
            Request::AcceptLoss => {
                let count = host.accept_loss(&self.hosts, &self.machine).await?;
                if count > 0 {
                    self.audit(
                        host,
                        client,
                        format_args!("accepted the loss of commands to"),
                    );
                }
                Answer::Resumed(count)
            }
        })
    }

    async fn part(
        &self,
        host: &Host,
        client: Option<&PeerInfo>,
        wanted: Option<(u64, PartName)>,
    ) -> Result<Answer, Error> {
        let part = self
            .copies
            .part(host, &self.discovery, self.id_of(client), wanted);
        Box::pin(part).await
    }

    /// Supplies a file even while this member does not serve, because members with different
    /// damaged files can repair each other.
    async fn file(
        &self,
        host: &Host,
        id: u128,
        client: Option<&PeerInfo>,
    ) -> Result<Answer, Error> {
        let is_member = |client: &PeerInfo| {
            let is_trusted = self
                .live_keeper()
                .map_or(self.keeper.is_none(), |keeper| keeper.is_server(client));
            is_trusted && !client.is_guest() && host.group.bonds().contains_peer(client.id())
        };
        if !client.is_some_and(is_member) {
            let why = "only connected members may ask for a table's file";
            return Err(Error::Unavailable(why.to_owned()));
        }
        let files = Arc::clone(&host.files);
        let rows = spawn_blocking(move || files.supply(id)).await;
        Ok(Answer::File(rows.map_err(|_| Error::Closed)?))
    }

    fn holder(&self, client: Option<&PeerInfo>) -> Option<Holder> {
        Some(self.discovery.access()?.holder(client?)?.0)
    }

    fn id_of(&self, client: Option<&PeerInfo>) -> PeerId {
        client.map_or_else(|| self.discovery.links().local_id(), |client| *client.id())
    }

    fn audit(&self, host: &Host, client: Option<&PeerInfo>, action: core::fmt::Arguments<'_>) {
        let Some((keeper, client)) = self.live_keeper().zip(client) else {
            return;
        };
        let name = self.target.label();
        match host.shard {
            Shard { count: 1, .. } => {
                keeper.audit(client, format_args!("{action} the machine {name:?}"));
            }
            shard => keeper.audit(
                client,
                format_args!("{action} the machine {name:?} ({shard})"),
            ),
        }
    }

    async fn execute(
        &self,
        host: &Host,
        active: &Types,
        lineage: &Digest,
        turn: Turn,
        orders: Vec<Option<Order>>,
        client: Option<&PeerInfo>,
    ) -> Result<Answer, Error> {
        check_count(orders.len())?;
        host.check_room()?;
        let holder = self.holder(client);
        // Scope ids to a service and sessions to a node, so that no client gets another's outcomes.
        let owner = holder.as_ref().map_or_default(Holder::id_scope);
        let sender = service_name(holder);
        let peer = self.id_of(client);
        // Scope sessions to the lineage too. A merge submits the batches of a losing fork again,
        // and they must not count as late ones.
        let scope = lineage.derive(peer.as_bytes());
        // The upper half tells the client's node, for `Caller::client`.
        let node = u128::from_le_bytes(prefix(&scope)) << 64;
        let own_turn = Turn {
            session: node | scoped_to(scope.as_bytes(), turn.session) >> 64,
            ..turn
        };
        let caller = || Caller::client(sender.as_deref(), &own_turn);
        host.penalty.check(caller)?;

        let (ids, mut commands): (Vec<_>, Vec<_>) = orders
            .into_iter()
            .map(|order| match order {
                Some(Order { id, command }) => (id, Ok(command)),
                None => (None, Err(Refused::Omitted.into())),
            })
            .unzip();
        self.build.check_commands(active, host.shard, &mut commands);
        let orders = ids.iter().zip(&commands).map(|(id, command)| {
            Some(Order {
                id: id.map(|id| scoped_to(owner.as_bytes(), id)),
                command: command.as_ref().ok()?.clone(),
            })
        });
        let batch = Batch {
            types: active.id(),
            origin: Origin::Client {
                turn: own_turn,
                sender,
            },
            orders: orders.collect(),
        };
        // Any group can fork, except one that runs on servers.
        let entry = match self.keeper {
            Some(_) => Entry::Submit(batch),
            None => Entry::SubmitWhole(batch),
        };
        Ok(match host.propose(&entry).await? {
            Reply::Executed(outcomes, _) => {
                let outcomes = outcomes.into_iter().zip(commands);
                let outcomes = outcomes.map(|pair| match pair {
                    (Err(Refused::Omitted), Err(why)) => Err(why),
                    (outcome, _) => Ok(outcome?),
                });
                self.unsent.answer(peer, &turn, outcomes.collect())
            }
            Reply::Forgotten(_) => Answer::Forgotten,
            _ => Answer::OtherVersion,
        })
    }

    async fn outputs(&self, host: &Host, count: u64) -> Result<Answer, Error> {
        let changed = host.wait_for(|status| status.outputs != count);
        tokio::select! {
            _ = timeout(POLL, changed) => {}
            () = self.functions.closing() => {}
        }
        // Use a strong read. A lagging replica would mistake the reader's position for one from
        // another history.
        Ok(Answer::Page(host.page(count, Consistency::Strong).await?))
    }
}
