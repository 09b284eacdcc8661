//! [`Neighbour`]: another shard, as the leader of one shard reads it (ADR 70).
//!
//! A replica on the leader's own node is read directly. Otherwise the leader long-polls one of the
//! shard's holders, which answers when its side of the pair changes.

use {
    super::{
        adapter::{ReplicaAnswer, ReplicaQuery},
        host::Host,
    },
    crate::machines::{
        Error, Types,
        client::{Connection, timeouts},
        wire::{Answer, Glance, Request},
    },
    core::{convert::Infallible, time::Duration},
    mosaik_groups::Consistency,
    mosaik_machines::{Link, Pair, Pending},
    mosaik_state::request::Repeat,
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::{
        sync::Notify,
        time::{sleep, timeout},
    },
};

/// How long a holder waits for a change. A holder that dies is noticed sooner, by its connection.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(2);
/// How often a leader checks whether a shard has moved to or from its node, or answers again.
const INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Neighbour {
    pub(super) host: Host,
    connection: Arc<Connection>,
    /// The latest answer of a holder, with the messages that the leader has not taken yet.
    latest: Mutex<Option<(Pair, Option<Pending>)>>,
}

impl Host {
    async fn pending(
        &self,
        to: u32,
        received: Link,
        consistency: Consistency,
    ) -> Result<Pending, Error> {
        match self
            .ask(ReplicaQuery::Pending(to, received), consistency)
            .await?
        {
            ReplicaAnswer::Pending(pending) => Ok(pending),
            _ => unreachable!("the question is for messages"),
        }
    }

    /// Returns the messages after `received`. A mismatch counts only after a strong read, because
    /// this replica may merely be behind.
    async fn messages(&self, to: u32, received: Link) -> Result<Pending, Error> {
        match self.pending(to, received, Consistency::Weak).await? {
            pending if pending.is_mismatch() => {
                self.pending(to, received, Consistency::Strong).await
            }
            pending => Ok(pending),
        }
    }

    /// Answers the leader of another shard.
    pub(super) async fn answer_pair_request(
        &self,
        glance: Glance,
        closing: impl Future,
    ) -> Result<Answer, Error> {
        let Glance {
            from,
            received,
            known,
            is_strong,
        } = glance;
        let changed = self.wait_for(|status| Some(status.pair(from)) != known);
        tokio::select! {
            _ = timeout(POLL_TIMEOUT, changed) => {}
            () = self.group.when().offline() => {}
            _ = closing => {}
        }
        self.online()?;
        let pair = self.status.borrow().pair(from);
        let pending = if is_strong {
            Some(self.pending(from, received, Consistency::Strong).await?)
        } else if pair.sent != received {
            Some(self.messages(from, received).await?)
        } else {
            None
        };
        Ok(Answer::Pair(pair, pending))
    }
}

impl Neighbour {
    pub(super) fn new(host: Host, machine: &Connection) -> Self {
        Self {
            connection: machine.to_shard(host.shard),
            host,
            latest: Mutex::default(),
        }
    }

    /// Returns whether the shard can be read from this node's replica. It cannot while the shard is
    /// moving here, or is on other servers.
    fn is_local(&self) -> bool {
        !self.connection.is_on_server() || self.host.online().is_ok()
    }

    async fn ask(&self, glance: Glance) -> Result<(Pair, Option<Pending>), Error> {
        let waiting = if glance.known.is_some() {
            POLL_TIMEOUT
        } else {
            Duration::ZERO
        };
        let request = Box::new(move |_: &Types| Ok(Request::Pair(glance)));
        let asked = self
            .connection
            .request(timeouts(TIMEOUT, waiting), Repeat::Freely, request);
        match asked.await? {
            (_, Answer::Pair(pair, pending)) => Ok((pair, pending)),
            _ => Err(Error::Unavailable(
                "the shard's answer is malformed".to_owned(),
            )),
        }
    }

    /// Returns the neighbour's side of its pair with `own`, and whether the neighbour is in reach.
    pub(super) fn pair(&self, own: &Host) -> (Pair, bool) {
        let latest = self.latest.lock().as_ref().map(|(pair, _)| *pair);
        if let Some(pair) = latest.filter(|_| !self.is_local()) {
            return (pair, true);
        }
        // End this borrow before calling `online`, which borrows the status too and would wait
        // behind a writer.
        let pair = self.host.status.borrow().pair(own.shard.index);
        (pair, self.host.online().is_ok())
    }

    /// Returns the messages after `received`, or `None` if the neighbour cannot tell now.
    pub(super) async fn read(&self, own: &Host, received: Link) -> Option<Pending> {
        let from = own.shard.index;
        if self.is_local() {
            return self.host.messages(from, received).await.ok();
        }
        let sent = self.latest.lock().as_mut()?.1.take();
        if let Some(pending) = sent.filter(|pending| pending.follows(received)) {
            return Some(pending);
        }
        // A slow neighbour must not hold up the messages of the others.
        let glance = Glance {
            from,
            received,
            known: None,
            is_strong: false,
        };
        timeout(INTERVAL, self.ask(glance)).await.ok()?.ok()?.1
    }

    /// Like [`Self::read`], but reflects every command that the neighbour has acknowledged.
    pub(super) async fn read_strongly(&self, own: &Host, received: Link) -> Result<Pending, Error> {
        let from = own.shard.index;
        if self.is_local() {
            return self.host.pending(from, received, Consistency::Strong).await;
        }
        let glance = Glance {
            from,
            received,
            known: None,
            is_strong: true,
        };
        let unanswered = || Error::Unavailable("the sending shard does not answer".to_owned());
        self.ask(glance).await?.1.ok_or_else(unanswered)
    }

    /// Keeps the neighbour's side up to date while it is on other nodes, and wakes the leader of
    /// `own`.
    pub(super) async fn follow(&self, own: &Host, leader: &Notify) -> Infallible {
        let (from, sender) = (own.shard.index, self.host.shard.index);
        let mut leadership = self.host.group.shared().leadership.subscribe();
        loop {
            leadership.mark_unchanged();
            if self.is_local() {
                // The group keeps the channel open.
                drop(timeout(POLL_TIMEOUT, leadership.changed()).await);
                continue;
            }
            let received = own.status.borrow().pair(sender).received;
            let known = self.latest.lock().as_ref().map(|(pair, _)| *pair);
            let answer = self
                .ask(Glance {
                    from,
                    received,
                    known,
                    is_strong: false,
                })
                .await;
            let has_failed = answer.is_err();
            *self.latest.lock() = answer.ok();
            leader.notify_one();
            if has_failed {
                sleep(INTERVAL).await;
            }
        }
    }
}
