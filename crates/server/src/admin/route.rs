//! How [`Cluster`]'s requests reach a server.

use {
    super::{
        CALL_TIMEOUT, Cluster, RETRY_DELAY,
        wire::{Answer, Request},
    },
    crate::{calls::Refusal, object::Error},
    core::time::Duration,
    mosaik_node::cluster::{
        Located,
        client::{self, Route},
        positional,
    },
    mosaik_peers::util::{Backoff, PeerId},
    mosaik_state::{
        cluster::{Rank, Timing},
        request::{Kind, Repeat, Timeouts},
    },
    tokio::time::timeout,
};

const TIMING: Timing = Timing {
    stagger: Duration::from_millis(150),
    head_start: Duration::ZERO,
};
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

impl Cluster {
    async fn ask(&self, server: PeerId, request: Request) -> Result<Answer, Refusal> {
        self.locator
            .check(server)
            .await
            .map_err(|why| Refusal::unreachable(why.to_string()))?;
        let (stamp, answer) = positional::ask(&self.requests, &server, self.call(request)).await?;
        self.locator
            .accept(Some(stamp))
            .map_err(|why| Refusal::unconfirmed(why.to_string()))?;
        Ok(answer)
    }

    pub(super) async fn server(&self) -> Result<PeerId, Refusal> {
        if let Some(server) = *self.server.lock() {
            return Ok(server);
        }
        let servers = self
            .requests
            .candidates()
            .borrow()
            .keys()
            .copied()
            .collect();
        let located = self
            .locator
            .find(TIMING, servers, false, |server, _| async move {
                let answer = timeout(HANDSHAKE_TIMEOUT, self.ask(server, Request::Hello)).await;
                match answer.unwrap_or_else(|_| Err(Refusal::unreachable("no server answers"))) {
                    Ok(_) => (Rank::Preferred, None),
                    Err(refusal) if refusal.kind == Kind::Unreachable => {
                        (Rank::Silent, Some(refusal))
                    }
                    Err(refusal) => (Rank::Unavailable, Some(refusal)),
                }
            });
        let Located { answers, foreign } = located.await;
        Err(match (foreign, answers.into_iter().next()) {
            (Some(refusal), _) if refusal.is_final() => {
                Error::NotAllowed(refusal.to_string()).into()
            }
            (Some(refusal), _) => refusal.into(),
            (_, Some((server, None))) => return Ok(*self.server.lock().insert(server)),
            (_, Some((_, Some(refusal)))) => Refusal::offline(Error::from(refusal).to_string()),
            _ if self.locator.sees_servers() => Refusal::unreachable("the keepers run no server"),
            _ => {
                Refusal::unreachable(self.locator.with_reach(
                    "no server was found; start `mosaik server`, or see `mosaik doctor`",
                ))
            }
        })
    }

    #[mosaik_macros::precompiled]
    pub(super) async fn request(&self, request: Request) -> Result<Answer, Error> {
        // A server may have stored some commands of an import before it fails, so those get one
        // attempt.
        let is_import = matches!(request, Request::Begin(_) | Request::Import(..));
        let timeouts = Timeouts {
            total: if is_import {
                Duration::ZERO
            } else {
                self.timeout
            },
            is_strict: false,
            attempt: Backoff::new(CALL_TIMEOUT, CALL_TIMEOUT),
            retry_delay: Backoff::new(RETRY_DELAY / 10, 10 * RETRY_DELAY),
        };
        Ok(client::request(
            &mut AdminRoute {
                cluster: self,
                request,
            },
            timeouts,
        )
        .await?)
    }
}

struct AdminRoute<'a> {
    cluster: &'a Cluster,
    request: Request,
}

impl Route for AdminRoute<'_> {
    type Answer = Answer;
    type Error = Error;

    async fn connect(&mut self, _: Duration) -> Result<(PeerId, Repeat), Refusal> {
        if self.cluster.discovery.tasks().is_cancelled() {
            return Err(Refusal::object(Error::Unavailable(
                "the network is closed".to_owned(),
            )));
        }
        Ok((self.cluster.server().await?, self.request.repeat()))
    }

    async fn send(&mut self, server: PeerId, _: bool) -> Result<Answer, Refusal> {
        self.cluster.ask(server, self.request.clone()).await
    }

    fn disconnect(&mut self, _: PeerId) {
        *self.cluster.server.lock() = None;
    }
}
