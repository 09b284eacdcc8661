//! Checks and answers the calls to a keeper's topics.

use {
    super::{Host, grants, machine::wall_clock, reading::PAGE_BYTES, replica::Replica},
    crate::{
        peer::PeerInfo,
        tickets::Policy,
        topics::{
            Error, MAX_ITEM_BYTES,
            envelope::Envelope,
            released,
            state::{
                Claim, MAX_BATCH, Operation, Outcome, Rules, Settings, Turn, check_name, root,
            },
            wire::{self, Answer, Applicant, Call, Fault, Reply, Request, admit_client},
        },
        util::progress::worker_label,
    },
    bytes::Bytes,
    futures::future::try_join_all,
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::grants::{Need, Target},
    std::collections::BTreeSet,
};

#[derive(Clone, Copy)]
pub(super) enum Right {
    Publish,
    Read,
    Work,
    Either,
    Both,
}

fn right_to(operation: &Operation) -> Result<Right, Error> {
    Ok(match operation {
        Operation::Publish(drafts) | Operation::Append(drafts, _)
            if drafts.len() <= 3 * MAX_ITEM_BYTES =>
        {
            Right::Publish
        }
        Operation::Cancel(ids) if ids.len() <= MAX_BATCH => Right::Publish,
        Operation::Declare(..) => Right::Publish,
        Operation::Settle(_, settlements) if settlements.len() <= MAX_BATCH => Right::Work,
        Operation::Join(..) | Operation::Select(..) => Right::Work,
        Operation::Configure(_)
        | Operation::Delete
        | Operation::Reset(..)
        | Operation::Leave(_) => Right::Both,
        _ if operation.is_accept_loss() => Right::Both,
        _ => return Err(Error::invalid("malformed request")),
    })
}

impl Host {
    fn policy(&self, signature: &Digest) -> Result<&Policy, Error> {
        if !self.node.keeper.is_gated() {
            return Err(wire::unguarded("the server"));
        }
        self.policies.get(signature).ok_or_else(|| {
            Error::NotAllowed(format!(
                "the server lacks the topic's validator {}. Give every server that rule with \
                 --validator (`Server::with_validator`)",
                signature.short()
            ))
        })
    }

    async fn check_tickets(
        &self,
        validators: &BTreeSet<Digest>,
        client: &PeerInfo,
    ) -> Result<(), Fault> {
        for signature in validators {
            admit_client(&self.node.discovery, self.policy(signature)?, client).await?;
        }
        Ok(())
    }

    pub(super) async fn check_rules(
        &self,
        rules: &Rules,
        right: Right,
        client: &PeerInfo,
    ) -> Result<(), Fault> {
        match right {
            Right::Publish => self.check_tickets(&rules.publishers, client).await,
            Right::Read => {
                self.check_tickets(&rules.readers_and_workers().0, client)
                    .await
            }
            Right::Work => self.check_tickets(&rules.readers, client).await,
            Right::Either => {
                let Err(to_publish) = self.check_tickets(&rules.publishers, client).await else {
                    return Ok(());
                };
                // A greeting does not say which operation follows, so the refusal explains both.
                self.check_tickets(&rules.readers_and_workers().0, client)
                    .await
                    .map_err(|to_read| match (to_publish, to_read) {
                        (
                            Fault::Refused(Error::NotAllowed(publish)),
                            Fault::Refused(Error::NotAllowed(read)),
                        ) if publish != read => {
                            Error::NotAllowed(format!("to publish, {publish}; to read, {read}"))
                                .into()
                        }
                        (fault @ Fault::Offline(_), _) | (_, fault) => fault,
                    })
            }
            Right::Both => {
                self.check_tickets(&(&rules.publishers | &rules.readers), client)
                    .await
            }
        }
    }

    /// Returns the rules that `client` has met. There are none before the topic is first created.
    pub(super) async fn authorize(
        &self,
        topic: &str,
        right: Right,
        client: &PeerInfo,
    ) -> Result<Option<Rules>, Fault> {
        let owner = self.find(root(topic)).await?.ok_or(Error::NotFound)?;
        owner.follow().await?;
        let rules = owner.store.state.read().settings.rules.clone();
        if let Some(rules) = &rules
            && let Err(fault) = Box::pin(self.check_rules(rules, right, client)).await
        {
            // Keepers have the files anyway, and can so replace rules that nobody meets.
            let keeper = &self.node.keeper;
            if !keeper.is_gated()
                || admit_client(&self.node.discovery, &keeper.rule, client)
                    .await
                    .is_err()
            {
                return Err(fault);
            }
        }
        Ok(rules)
    }

    /// Refuses settings that are invalid, or whose rules this server cannot enforce.
    pub(super) fn check_settings(&self, settings: &Settings) -> Result<(), Error> {
        settings.validate()?;
        let has_workers = settings
            .rules
            .as_ref()
            .is_some_and(|it| !it.readers_and_workers().1.is_empty());
        if has_workers && !self.node.keeper.state.borrow().is_upgraded() {
            return Err(Error::invalid(
                "a rule for workers needs every server to run mosaik 0.7.0 or later",
            ));
        }
        settings
            .rules
            .iter()
            .flat_map(Rules::all)
            .try_for_each(|it| self.policy(it).map(drop))
    }

    async fn check_creation(
        &self,
        topic: &str,
        declared: &Settings,
        client: &PeerInfo,
    ) -> Result<(), Fault> {
        self.check_settings(declared)?;
        if root(topic) != topic {
            self.find(root(topic)).await?.ok_or_else(|| {
                Error::invalid(
                    "names that end in .dead are for the dead letters of an existing topic",
                )
            })?;
            self.authorize(topic, Right::Either, client).await?;
        } else if let Some(rules) = &declared.rules {
            self.check_rules(rules, Right::Either, client).await?;
        }
        Ok(())
    }

    fn may_write(&self, topic: &str, client: &PeerInfo) -> bool {
        let access = self.node.keeper.access();
        access.is_none_or(|access| {
            access
                .preview(client, Need::Write, &Target::topic(topic))
                .is_ok()
        })
    }

    /// A claim waits for items only if the call `is_alone`, and so holds up no other.
    pub(super) async fn reply(
        &self,
        call: Envelope<Call>,
        client: &PeerInfo,
        is_alone: bool,
    ) -> Result<Envelope<Reply>, Fault> {
        let is_bare = matches!(call, Envelope::Bare(_));
        let wrap = |stamp, mut reply: Reply| {
            if is_bare {
                if let Answer::Reports(reports) = &reply.answer {
                    reply.answer = Answer::Topics(released::from_reports(reports));
                }
                Envelope::Bare(reply)
            } else {
                Envelope::Stamped(stamp, reply)
            }
        };
        let (
            history,
            Call {
                topic,
                types,
                request,
            },
        ) = call.open();
        let (keeper, is_greeting) = (&self.node.keeper, matches!(request, Request::Hello { .. }));
        let cluster = keeper
            .stamp(None, history, true)
            .map_err(|it| super::fault(&it))?;
        if matches!(request, Request::List) {
            return Ok(wrap(
                cluster,
                Reply {
                    answer: Box::pin(self.list(client)).await?,
                    is_preferred: true,
                    ..Reply::default()
                },
            ));
        }
        check_name(&topic)?;
        let (need, target) = grants::need(&topic, &request);
        let permit = async || {
            keeper
                .permit(client, need, &target)
                .await
                .map_err(|it| super::fault(&it))
        };
        permit().await?;
        let waits = request.waits();
        let replica = match (&request, self.find(&topic).await?) {
            (_, Some(replica)) => replica,
            (
                Request::Hello {
                    declared,
                    create: true,
                },
                None,
            ) => {
                self.check_creation(&topic, declared, client).await?;
                if types == wire::WORKER_GREETING || !self.may_write(&topic, client) {
                    Box::pin(self.create_tentatively(&topic)).await?
                } else {
                    Box::pin(self.create(&topic)).await?
                }
            }
            _ => return Err(Error::NotFound.into()),
        };
        let group = replica.group.id();
        let before = keeper
            .stamp(Some(group), history, is_greeting)
            .map_err(|it| super::fault(&it))?;
        keeper.touch(group, matches!(request, Request::Fetch { .. }));
        let answer = self.answer(&replica, request, client, is_alone).await?;
        if waits {
            permit().await?;
        }
        let history = keeper
            .stamp(Some(group), before, false)
            .map_err(|it| Fault::Unknown(it.to_string()))?;
        let state = replica.store.state.read();
        Ok(wrap(
            history,
            Reply {
                is_preferred: replica.group.is_leader()
                    && replica.store.files.trouble.lock().is_none(),
                version: state.version,
                types: (types != state.types_version)
                    .then(|| (state.types_version, state.types.clone())),
                answer,
            },
        ))
    }

    async fn require(
        &self,
        replica: &Replica,
        right: Right,
        client: &PeerInfo,
    ) -> Result<(), Fault> {
        replica.follow().await?;
        let rules = self.authorize(&replica.name, right, client).await?;
        rules.map(drop).ok_or(Error::NotFound.into())
    }

    async fn lease(
        &self,
        replica: &Replica,
        (turn, claim, worker): (Turn, Claim, Applicant),
        client: &PeerInfo,
        is_alone: bool,
    ) -> Result<Answer, Fault> {
        self.require(replica, Right::Work, client).await?;
        replica.check_session(&turn, client.id())?;
        if let Some(filter) = &worker.filter
            && let Some(refusal) = Box::pin(replica.check_filter(&claim.group, filter)).await?
        {
            return Ok(Answer::Done(refusal, Bytes::new()));
        }
        let label = worker_label(&worker.name, client.id());
        let answer = replica.claim(turn, claim, label, is_alone).await?;
        self.require(replica, Right::Work, client).await?;
        Ok(answer)
    }

    async fn answer(
        &self,
        replica: &Replica,
        request: Request,
        client: &PeerInfo,
        is_alone: bool,
    ) -> Result<Answer, Fault> {
        let require = |right| self.require(replica, right, client);
        Ok(match request {
            Request::Hello { declared, create } => {
                Answer::Settings(Box::pin(self.hello(replica, declared, create, client)).await?)
            }
            Request::Status | Request::List => {
                replica.refresh().await?;
                require(Right::Either).await?;
                Answer::Reports(vec![
                    Some(replica.report())
                        .filter(|it| it.exists)
                        .ok_or(Error::NotFound)?,
                ])
            }
            Request::Seek(seek) => {
                replica.refresh().await?;
                require(Right::Read).await?;
                let at = replica.seek(seek).await?;
                Answer::Found {
                    at,
                    end: replica.store.state.read().end.offset,
                }
            }
            Request::Read(at) => {
                require(Right::Read).await?;
                let answer = replica.read(at).await?;
                // The rules may have changed during the wait.
                require(Right::Read).await?;
                answer
            }
            Request::Select { at, end, filter } => {
                require(Right::Read).await?;
                filter.check()?;
                let answer = Box::pin(replica.select(at, end, &filter)).await?;
                require(Right::Read).await?;
                answer
            }
            Request::Claim(turn, claim) => {
                let request = (turn, claim, Applicant::default());
                Box::pin(self.lease(replica, request, client, is_alone)).await?
            }
            Request::Lease(turn, claim, worker) => {
                self.lease(replica, (turn, claim, worker), client, is_alone)
                    .await?
            }
            Request::Pending(group, cursor) => {
                require(Right::Read).await?;
                check_name(&group)?;
                Box::pin(self.pending(replica, &group, cursor)).await?
            }
            Request::Repair(turn, repair) => {
                require(Right::Both).await?;
                check_name(&repair.group)?;
                replica.check_session(&turn, client.id())?;
                let answer = Box::pin(self.repair(replica, turn, repair.clone())).await?;
                if let Answer::Repaired(count @ 1.., _) = answer {
                    let deed = grants::repaired(&repair, count);
                    let keeper = &self.node.keeper;
                    keeper.audit(client, format_args!("{deed} the topic {:?}", replica.name));
                }
                answer
            }
            Request::Preview(settings) => {
                replica.refresh().await?;
                require(Right::Either).await?;
                Answer::Count(
                    replica
                        .store
                        .state
                        .read()
                        .removed_by(&settings, wall_clock()),
                )
            }
            Request::Execute(turn, operation) => {
                self.execute(replica, turn, operation, client).await?
            }
            Request::Fetch { segment, from, len } => {
                admit_client(&self.node.discovery, &self.node.keeper.rule, client).await?;
                let known = replica.store.state.read().segment(segment);
                let fits = known.is_some_and(|it| {
                    from >= segment && from.saturating_add(len.into()) <= it.end.position
                });
                if !fits
                    || len as usize > PAGE_BYTES
                    || !replica.group.bonds().contains_peer(client.id())
                {
                    return Err(Error::NotFound.into());
                }
                let part = replica.bytes(segment, from, len as usize).await;
                Answer::Part(
                    part.map_err(|error| Fault::Offline(error.to_string()))?
                        .into(),
                )
            }
        })
    }

    async fn execute(
        &self,
        replica: &Replica,
        turn: Turn,
        operation: Operation,
        client: &PeerInfo,
    ) -> Result<Answer, Fault> {
        // A repeated request may be the one that has changed the rules.
        let known = replica
            .store
            .state
            .read()
            .sessions
            .recall(&turn)
            .filter(|it| *it == Outcome::Done);
        if let Some(outcome) = known {
            return Ok(Answer::Done(outcome, Bytes::new()));
        }
        self.require(replica, right_to(&operation)?, client).await?;
        replica.check_session(&turn, client.id())?;
        replica.check_memory(&operation)?;
        if let Operation::Configure(settings) = &operation {
            self.check_settings(settings)?;
            if settings.rules.is_some() && root(&replica.name) != replica.name {
                return Err(
                    Error::invalid("dead letters have the access rules of their topic").into(),
                );
            }
        }
        let adds_items = operation.adds_items();
        if adds_items || matches!(operation, Operation::Configure(_) | Operation::Declare(..)) {
            self.give_slot(replica).await?;
        }
        let deed = grants::deed(&operation);
        let outcome = if operation.is_accept_loss() {
            Box::pin(replica.accept_loss(turn)).await
        } else {
            replica.execute(Some(turn), operation).await
        };
        if let Some(deed) = deed
            && matches!(
                outcome,
                Ok(Outcome::Done | Outcome::Published(..)) | Err(Fault::Unknown(_))
            )
        {
            let doubt = if outcome.is_ok() { "" } else { "may have " };
            self.node.keeper.audit(
                client,
                format_args!("{doubt}{deed} the topic {:?}", replica.name),
            );
        }
        let end = replica.store.state.read().sessions.end_before(&turn);
        Ok(Answer::Done(
            outcome?,
            wire::encode_end(end.filter(|_| adds_items)),
        ))
    }

    /// New limits could remove items, which takes the right to manage the topic. Before the first item, a publisher
    /// may state them too, so that it does not matter whether a worker has started first.
    async fn may_limit(&self, replica: &Replica, client: &PeerInfo) -> bool {
        let name = &replica.name;
        let is_fresh = root(name) == name && replica.store.state.read().is_fresh();
        let (need, right) = if is_fresh {
            (Need::Write, Right::Publish)
        } else {
            (Need::Manage, Right::Both)
        };
        self.node.keeper.allows(client, need, replica.group.id())
            && self.authorize(name, right, client).await.is_ok()
    }

    async fn hello(
        &self,
        replica: &Replica,
        mut declared: Settings,
        create: bool,
        client: &PeerInfo,
    ) -> Result<Settings, Fault> {
        let keeper = &self.node.keeper;
        replica.refresh().await?;
        loop {
            let (exists, settings) = {
                let state = replica.store.state.read();
                (state.exists, state.settings.clone())
            };
            let rules = self.authorize(&replica.name, Right::Either, client).await?;
            if rules
                .as_ref()
                .zip(declared.rules.as_ref())
                .is_some_and(|(rules, declared)| !rules.agree_with(declared))
            {
                let why = "the program declares other access rules than the topic has. Change the topic's with \
                           `mosaik topic configure` (`Topic::configure`)";
                return Err(Error::NotAllowed(why.to_owned()).into());
            }
            // Whoever creates a topic sets its limits, except for those of dead letters.
            if (exists || root(&replica.name) != replica.name)
                && settings.or(&declared) != settings
                && !self.may_limit(replica, client).await
            {
                declared = Settings::default();
            }
            if !create || exists && settings.or(&declared) == settings {
                return if exists {
                    Ok(settings)
                } else {
                    Err(Error::NotFound.into())
                };
            }
            self.check_settings(&declared)?;
            replica
                .commit(Operation::Create {
                    declared: declared.clone(),
                    checked: settings.rules,
                })
                .await?;
            if declared != Settings::default() {
                keeper.audit(
                    client,
                    format_args!(
                        "{} the topic {:?}",
                        grants::configured(&declared),
                        replica.name
                    ),
                );
            }
        }
    }

    async fn list(&self, client: &PeerInfo) -> Result<Answer, Fault> {
        let mut replicas = self.all().await?;
        replicas.retain(|replica| {
            self.node.keeper.exists(replica.group.id())
                && self
                    .node
                    .keeper
                    .allows(client, Need::See, replica.group.id())
        });
        let reports = replicas.iter().map(async |replica| {
            match self.answer(replica, Request::Status, client, true).await {
                Ok(Answer::Reports(reports)) => Ok(reports),
                Ok(_) | Err(Fault::Refused(_)) => Ok(Vec::new()),
                Err(fault) => Err(fault),
            }
        });
        Ok(Answer::Reports(
            try_join_all(reports.collect::<Vec<_>>()).await?.concat(),
        ))
    }
}
