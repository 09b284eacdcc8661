//! Passes a call to a topic through [`admit`].

use {
    super::{TopicServer, creating::Creation, grants, replica::Replica},
    mosaik_peers::peer::PeerInfo,
    mosaik_state::{
        cluster::{
            Stamp,
            grants::{Need, Target},
        },
        request::{self, Class, admit},
    },
    mosaik_topics::{
        Error,
        state::{Outcome, check_name},
        wire::{Answer, Attached, Call, Refusal, Reply, Request, admit_client},
    },
};

/// One request, as admission sees it.
struct Incoming<'a> {
    host: &'a TopicServer,
    client: &'a PeerInfo,
    topic: String,
    /// `None` once the request has been executed.
    request: Option<Request>,
    class: Class,
    need: Need,
    target: Target,
    is_alone: bool,
    /// `None` before the topic is open, and for a listing.
    replica: Option<Replica>,
    /// Whether an earlier attempt at the request has succeeded.
    is_done: bool,
    /// Whether opening the topic has shown that its state has every acknowledged command.
    is_current: bool,
}

impl request::Request for Incoming<'_> {
    type Answer = Answer;
    type Error = Error;

    fn class(&self) -> Class {
        self.class
    }

    fn stamp(&self, expected: Option<Stamp>, is_handshake: bool) -> Result<Option<Stamp>, Refusal> {
        let copy = self
            .replica
            .as_ref()
            .map(|replica| (&replica.store.id, replica.generation));
        Ok(self
            .host
            .node
            .keeper
            .stamp_copy(copy, expected, is_handshake)?)
    }

    async fn check_grants(&mut self) -> Result<(), Refusal> {
        // A listing leaves out the topics that the client may not see.
        if matches!(self.request, Some(Request::List)) {
            return Ok(());
        }
        check_name(&self.topic)?;
        Ok(self
            .host
            .node
            .keeper
            .permit(self.client, self.need, &self.target)
            .await?)
    }

    async fn open(&mut self) -> Result<(), Refusal> {
        if matches!(self.request, Some(Request::List)) {
            return Ok(());
        }
        let Self {
            host,
            client,
            topic,
            ..
        } = &*self;
        // A moving topic still supplies its files, which the move may be waiting for.
        let is_fetch = matches!(self.request, Some(Request::Fetch { .. }));
        let replica = match (host.get(topic), &self.request) {
            (Some(replica), _) if is_fetch || !replica.store.has_ended() => replica,
            (
                _,
                Some(Request::Hello {
                    declared,
                    create: true,
                    is_worker,
                }),
            ) => {
                let creation = Creation {
                    name: topic,
                    declared,
                    client,
                    is_tentative: *is_worker || !host.may_write(topic, client),
                };
                let (replica, is_current) = Box::pin(host.find_or_create(&creation)).await?;
                self.is_current = is_current;
                replica
            }
            _ => Box::pin(host.find(topic)).await?.ok_or(Error::NotFound)?,
        };
        self.replica = Some(replica);
        Ok(())
    }

    async fn check_tickets(&mut self) -> Result<(), Refusal> {
        let Some(replica) = &self.replica else {
            return Ok(());
        };
        let node = &self.host.node;
        match &self.request {
            // A handshake may set the rules, and checks them in the same step.
            Some(Request::Hello { .. }) if self.is_current => return Ok(()),
            Some(Request::Hello { .. }) => return replica.refresh().await,
            Some(Request::Fetch { .. }) => {
                return admit_client(&node.discovery, &node.keeper.rule, self.client).await;
            }
            // Skip the check for a repeat, whose first attempt may itself have changed the rules.
            Some(Request::Execute(turn, _))
                if replica.store.state.read().sessions.recall(turn) == Some(Outcome::Done) =>
            {
                self.is_done = true;
                return Ok(());
            }
            // Both the rules and the answer must reflect every acknowledged write.
            _ if self.class == Class::Read => {
                replica.refresh().await?;
            }
            _ => {}
        }
        self.host.require(replica, self.need, self.client).await
    }

    async fn execute(&mut self, _: Option<Stamp>) -> Result<Answer, Refusal> {
        let request = self.request.take().expect("a request is executed once");
        let Some(replica) = &self.replica else {
            return Box::pin(self.host.list(self.client)).await;
        };
        if self.is_done {
            return Ok(Answer::Done(Outcome::Done, Attached::Nothing));
        }
        self.host
            .node
            .keeper
            .touch(&replica.store.id, matches!(request, Request::Fetch { .. }));
        self.host
            .answer(replica, request, self.client, self.is_alone)
            .await
    }
}

impl TopicServer {
    /// Answers a call. It `is_alone` unless it is part of a bundle.
    pub(super) async fn reply(
        &self,
        call: Call,
        client: &PeerInfo,
        is_alone: bool,
    ) -> Result<Reply, Refusal> {
        let Call {
            topic,
            stamp: expected,
            types,
            request,
        } = call;
        let (need, target) = grants::need(&topic, &request);
        let mut incoming = Incoming {
            host: self,
            client,
            topic,
            class: request.class(),
            request: Some(request),
            need,
            target,
            is_alone,
            replica: None,
            is_done: false,
            is_current: false,
        };
        let (stamp, answer) = admit(&mut incoming, expected).await?;
        let mut reply = Reply {
            stamp,
            is_preferred: true,
            answer,
            ..Reply::default()
        };
        if let Some(replica) = &incoming.replica {
            let state = replica.store.state.read();
            reply.is_preferred =
                replica.log.group.is_leader() && replica.store.files.trouble.lock().is_none();
            reply.version = state.version;
            reply.types = (types != Some(state.types_version))
                .then(|| (state.types_version, state.types.clone()));
        }
        Ok(reply)
    }
}
