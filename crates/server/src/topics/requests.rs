//! Answers the requests to a topic that `admission` has let through.

use {
    super::{TopicServer, grants, reading::PAGE_BYTES, replica::Replica},
    mosaik_peers::{
        peer::PeerInfo,
        util::{inspection::unix_millis, progress::worker_label},
    },
    mosaik_state::cluster::grants::Need,
    mosaik_topics::{
        Error, MAX_ITEM_BYTES,
        state::{Claim, MAX_BATCH, Operation, Outcome, Settings, Turn, check_name, root},
        wire::{Answer, Applicant, Attached, Refusal, Request},
    },
};

/// Returns whether a client may send this operation at all. The servers commit the others by
/// themselves.
fn is_well_formed(operation: &Operation, topic: &str) -> bool {
    match operation {
        Operation::Publish(drafts) | Operation::Append(drafts, _) => {
            drafts.len() <= 3 * MAX_ITEM_BYTES
        }
        Operation::Outputs(drafts, _) => {
            drafts.len() <= 3 * MAX_ITEM_BYTES && topic.contains(".outputs") && root(topic) == topic
        }
        Operation::Feed(drafts, _) => drafts.len() <= 3 * MAX_ITEM_BYTES && root(topic) == topic,
        Operation::Cancel(ids) => ids.len() <= MAX_BATCH,
        Operation::Settle(_, settlements) => settlements.len() <= MAX_BATCH,
        Operation::SettleOnce(_, settlements) => settlements.len() <= MAX_BATCH,
        Operation::Declare(..)
        | Operation::Join(..)
        | Operation::Select(..)
        | Operation::Configure(_)
        | Operation::Delete
        | Operation::Reset(..)
        | Operation::Leave(_) => true,
        _ => operation.is_accept_loss(),
    }
}

impl TopicServer {
    async fn lease(
        replica: &Replica,
        (turn, claim, worker, id): (Turn, Claim, Applicant, Option<u128>),
        client: &PeerInfo,
        is_alone: bool,
    ) -> Result<Answer, Refusal> {
        replica.check_session(&turn, client.id())?;
        if let Some(filter) = &worker.filter
            && let Some(refusal) = Box::pin(replica.check_filter(&claim.group, filter)).await?
        {
            return Ok(Answer::Done(refusal, Attached::Nothing));
        }
        let label = worker_label(&worker.name, client.id());
        replica.claim(turn, claim, label, id, is_alone).await
    }

    /// Executes an admitted request. A claim waits for items only if the call `is_alone`, so that
    /// it holds up no bundle.
    pub(super) async fn answer(
        &self,
        replica: &Replica,
        request: Request,
        client: &PeerInfo,
        is_alone: bool,
    ) -> Result<Answer, Refusal> {
        Ok(match request {
            Request::Hello {
                declared, create, ..
            } => Answer::Settings(Box::pin(self.hello(replica, declared, create, client)).await?),
            Request::Status | Request::List => Answer::Reports(vec![
                Some(replica.report())
                    .filter(|report| report.exists)
                    .ok_or(Error::NotFound)?,
            ]),
            Request::Seek(seek) => {
                let at = replica.seek(seek).await?;
                Answer::Found {
                    at,
                    end: replica.store.state.read().end.offset,
                }
            }
            Request::Read(at) => replica.read(at).await?,
            Request::Select { at, end, filter } => {
                filter.check()?;
                Box::pin(replica.select(at, end, &filter)).await?
            }
            Request::Lease(turn, claim, worker) => {
                Self::lease(replica, (turn, claim, worker, None), client, is_alone).await?
            }
            Request::LeaseOnce(turn, claim, worker, id) => {
                let request = (turn, claim, worker, Some(id));
                Box::pin(Self::lease(replica, request, client, is_alone)).await?
            }
            Request::Pending(group, cursor) => {
                check_name(&group)?;
                Box::pin(self.pending(replica, &group, cursor)).await?
            }
            Request::Repair(turn, repair) => {
                check_name(&repair.group)?;
                replica.check_session(&turn, client.id())?;
                let answer = Box::pin(self.repair(replica, turn, repair.clone())).await?;
                if let Answer::Repaired(count @ 1.., _) = answer {
                    let action = grants::repaired(&repair, count);
                    self.audit(client, &action, &replica.store.name);
                }
                answer
            }
            Request::Preview(settings) => Answer::Count(
                replica
                    .store
                    .state
                    .read()
                    .removed_by(&settings, unix_millis()),
            ),
            Request::Execute(turn, operation) => {
                self.execute(replica, turn, operation, client).await?
            }
            Request::Fetch { segment, from, len } => {
                let known = replica.store.state.read().segment(segment);
                let fits = known.is_some_and(|file| {
                    from >= segment && from.saturating_add(len.into()) <= file.end.position
                });
                if !fits
                    || len as usize > PAGE_BYTES
                    || !replica.log.group.bonds().contains_peer(client.id())
                {
                    return Err(Error::NotFound.into());
                }
                let part = replica.bytes(segment, from, len as usize).await;
                Answer::Part(
                    part.map_err(|error| Refusal::offline(error.to_string()))?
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
    ) -> Result<Answer, Refusal> {
        if !is_well_formed(&operation, &replica.store.name) {
            return Err(Error::invalid("malformed request").into());
        }
        replica.check_session(&turn, client.id())?;
        replica.check_memory(&operation)?;
        if let Operation::Configure(settings) = &operation {
            self.check_settings(settings)?;
            if settings.rules.is_some() && root(&replica.store.name) != replica.store.name {
                return Err(
                    Error::invalid("dead letters have the access rules of their topic").into(),
                );
            }
        }
        let adds_items = operation.adds_items();
        if adds_items || matches!(operation, Operation::Configure(_) | Operation::Declare(..)) {
            self.give_slot(replica).await?;
        }
        let action = grants::action(&operation);
        let outcome = if operation.is_accept_loss() {
            Box::pin(replica.accept_loss(turn)).await
        } else {
            replica.execute(Some(turn), operation).await
        };
        if let Some(action) = action
            && matches!(
                outcome,
                Ok(Outcome::Done | Outcome::Published(..))
                    | Err(Refusal {
                        may_have_run: true,
                        ..
                    })
            )
        {
            let qualifier = if outcome.is_ok() { "" } else { "may have " };
            self.audit(client, &format!("{qualifier}{action}"), &replica.store.name);
        }
        let end = replica.store.state.read().sessions.end_before(&turn);
        Ok(Answer::Done(
            outcome?,
            end.filter(|_| adds_items)
                .map_or(Attached::Nothing, Attached::End),
        ))
    }

    /// Returns whether `client` may set the topic's limits. That needs the right to manage, because
    /// limits can remove items. Before the first item, a publisher may set them too, in case a
    /// worker has created the topic.
    async fn may_limit(&self, replica: &Replica, client: &PeerInfo) -> bool {
        let name = &replica.store.name;
        let is_fresh = root(name) == name && replica.store.state.read().is_fresh();
        let need = if is_fresh { Need::Write } else { Need::Manage };
        self.node.keeper.allows(client, need, &replica.store.id)
            && self.authorize(name, need, client).await.is_ok()
    }

    /// Answers a handshake: checks the declared rules, and creates the topic if asked to.
    async fn hello(
        &self,
        replica: &Replica,
        mut declared: Settings,
        create: bool,
        client: &PeerInfo,
    ) -> Result<Settings, Refusal> {
        loop {
            let (exists, settings) = {
                let state = replica.store.state.read();
                (state.exists, state.settings.clone())
            };
            let rules = self
                .authorize(&replica.store.name, Need::See, client)
                .await?;
            if rules
                .as_ref()
                .zip(declared.rules.as_ref())
                .is_some_and(|(rules, declared)| !rules.agree_with(declared))
            {
                let why = "the program declares other access rules than the topic has. Change the topic's with \
                           `mosaik topic configure` (`Topic::configure`)";
                return Err(Error::NotAllowed(why.to_owned()).into());
            }
            // Ignore the declared limits unless the client may set them. A topic's creator always
            // may, except for a topic of dead letters.
            if (exists || root(&replica.store.name) != replica.store.name)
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
                .commit(Operation::Found {
                    declared: declared.clone(),
                    checked: settings.rules,
                })
                .await?;
            self.audit_declared(&replica.store.name, &declared, client);
        }
    }

    pub(super) fn audit_declared(&self, topic: &str, declared: &Settings, client: &PeerInfo) {
        if *declared != Settings::default() {
            self.audit(client, &grants::configured(declared), topic);
        }
    }

    fn audit(&self, client: &PeerInfo, action: &str, topic: &str) {
        let keeper = &self.node.keeper;
        keeper.audit(client, format_args!("{action} the topic {topic:?}"));
    }
}
