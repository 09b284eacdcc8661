//! A collection handle's task, which makes the handshakes: it chooses a server, checks it, and
//! replaces it when it fails.

use {
    super::connection::Connection,
    crate::wire::{Fault, Refusal, Reply, Request},
    core::time::Duration,
    futures::future::{BoxFuture, Either, select},
    mosaik_groups::{keeping::HostingMode, naming::KEEPERS},
    mosaik_node::cluster::{Located, client::handshakes::rank_answer},
    mosaik_peers::util::{FunctionId, PeerId, inspection::node},
    mosaik_primitives::{Digest, backoff::Backoff},
    mosaik_state::{
        cluster::{Rank, Timing},
        request::Kind,
    },
    std::{collections::BTreeSet, sync::Arc},
    tokio::time::{Instant, sleep, timeout},
};

/// How often an idle client checks its server.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
/// How long the current server, or the leader, has to answer before others are used.
const HEAD_START: Duration = Duration::from_millis(500);
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
const TIMING: Timing = Timing {
    stagger: Duration::from_millis(100),
    head_start: HEAD_START,
};
const MAX_REASON_CHARS: usize = 1_024;
/// How long a handle may have no server before it reports a problem.
const NO_SERVER_GRACE: Duration = Duration::from_secs(4);

/// Runs the handle's migration with a temporary replica.
pub(super) type Migrating = BoxFuture<'static, Result<(), Fault>>;

#[mosaik_macros::precompiled]
pub(super) async fn run(connection: Arc<Connection>, mut migration: Option<Migrating>) {
    let (mut candidates, mut backoff) = (connection.calls.requests.candidates(), BACKOFF);
    let (mut since, mut keepers, mut refused_at) = (Instant::now(), None, None);
    loop {
        let current = connection.server.borrow().clone().ok();
        match connection.find(current, &mut keepers).await {
            Ok((server, hello)) => {
                let has_migrated = hello.answers.iter().flatten().any(|answer| answer.applied);
                let refusal = write_refusal(server, &hello);
                refused_at = refusal.as_ref().and(refused_at.or(Some(Instant::now())));
                connection.set_no_server_reason(
                    refusal
                        .filter(|_| refused_at.is_some_and(|at| at.elapsed() >= NO_SERVER_GRACE)),
                );
                if let Some(migration) = migration.take().filter(|_| !has_migrated) {
                    if let Err(fault) = migration.await {
                        return connection.choose(Err(fault.into()));
                    }
                    continue;
                }
                connection.log_problem();
                *connection.session_version.lock() = hello.session_version;
                connection.choose(Ok(server));
                // Check the server again on request, or when the interval ends.
                let _ = timeout(IDLE_CHECK_INTERVAL, connection.recheck.notified()).await;
                (since, backoff) = (Instant::now(), BACKOFF);
            }
            Err(mut refusal) => {
                let has_lasted = since.elapsed() >= NO_SERVER_GRACE;
                keepers = keepers.filter(|_| !has_lasted && !refusal.is_final());
                // The servers may not have this node's latest ticket yet.
                if refusal.error() == Some(&Fault::NotAllowed) {
                    refusal = refusal.final_if(has_lasted);
                }
                if has_lasted || refusal.is_final() {
                    connection.set_no_server_reason(Some(refusal.to_string()));
                }
                connection.choose(Err(refusal));
                tokio::select! {
                    Ok(()) = candidates.changed() => {}
                    () = sleep(backoff.next_jittered()) => {}
                }
            }
        }
    }
}

fn quote_reason(server: PeerId, why: &str) -> String {
    let why: String = why
        .chars()
        .filter(|character| !character.is_control())
        .take(MAX_REASON_CHARS)
        .collect();
    format!("server {} reports: {why}", server.fmt_short())
}

/// Returns why a server that has answered takes no writes.
fn write_refusal(server: PeerId, hello: &Reply) -> Option<String> {
    let why = hello
        .answers
        .iter()
        .flatten()
        .find_map(|answer| answer.item.as_ref())?;
    Some(quote_reason(server, &String::from_utf8_lossy(why)))
}

impl Connection {
    /// Records why there is no usable server, and logs each new reason.
    fn set_no_server_reason(&self, no_server_reason: Option<String>) {
        let before =
            core::mem::replace(&mut *self.no_server_reason.lock(), no_server_reason.clone());
        if let Some(why) = no_server_reason.filter(|why| before.as_ref() != Some(why)) {
            warn!(group = ?self.config.group_id(), "waiting for a server: {why}");
        }
    }

    fn choose(&self, server: Result<PeerId, Refusal>) {
        self.server
            .send_if_modified(|chosen| core::mem::replace(chosen, server) != *chosen);
    }

    async fn handshake(&self, server: PeerId, limit: Duration) -> Result<(PeerId, Reply), Refusal> {
        let reply = timeout(limit, self.ask(server, None, Request::Hello)).await;
        Ok((server, reply.map_err(|_| Fault::Offline)??))
    }

    /// Asks the keepers to create the collection, and returns their ids. Returns `None` if this
    /// node lacks a client's role.
    #[mosaik_macros::precompiled]
    pub(super) async fn keepers(&self) -> Result<Option<Vec<Digest>>, Refusal> {
        let (site, used) = (&self.site, self.history.lock().stamp);
        let reply = match &site.keepers {
            _ if matches!(self.config.hosting_mode, HostingMode::Exempt) => return Ok(None),
            Some(keepers) => Box::pin(keepers.request(&self.config, false, used, None)).await,
            None if site.functions.guest().is_none() => return Ok(None),
            None => Box::pin(site.locator.ask_for_guest(&self.config, used)).await,
        };
        match reply.refusal {
            Some(refusal) if refusal.is_final() || !reply.exists => Err(refusal.into()),
            _ => Ok(Some(reply.keepers)),
        }
    }

    /// Finds a server. `keepers` caches the list of servers, because asking for it again could wait
    /// for a dead server while leases expire.
    async fn find(
        &self,
        current: Option<PeerId>,
        keepers: &mut Option<Vec<Digest>>,
    ) -> Result<(PeerId, Reply), Refusal> {
        let group = self.config.group_id();
        let own = self.site.services.get(group).map(|_| self.local());
        if let Some(first) = current.or(own)
            && let Ok(found) = self.handshake(first, HEAD_START).await
            && write_refusal(first, &found.1).is_none()
        {
            return Ok(found);
        }
        // Use only the listed keepers, because any other node could be on a fork.
        let is_listed = self
            .calls
            .requests
            .candidates()
            .borrow()
            .values()
            .any(|candidate| candidate.entry().groups().contains(group));
        if keepers.as_ref().is_none_or(Vec::is_empty) || !is_listed {
            *keepers = self.keepers().await?;
        } else if let Some(known) = keepers
            .clone()
            .filter(|known| self.sees_other_server(known))
        {
            // An unknown server may have replaced a known one. Fetch the list of servers while
            // searching among the known ones.
            let (search, list) = (
                Box::pin(self.search(current, own, Some(&known))),
                Box::pin(self.keepers()),
            );
            *keepers = match select(search, list).await {
                Either::Left((Ok(found), _)) => return Ok(found),
                Either::Left((Err(_), list)) => list.await?,
                Either::Right((Ok(Some(now)), _)) if now != known && !now.is_empty() => Some(now),
                Either::Right((_, search)) => return search.await,
            };
        }
        self.search(current, own, keepers.as_deref()).await
    }

    fn sees_other_server(&self, known: &[Digest]) -> bool {
        let candidates = Arc::clone(&self.calls.requests.candidates().borrow());
        let function = FunctionId::from(KEEPERS);
        candidates.iter().any(|(peer, candidate)| {
            !known.contains(&node(peer)) && candidate.entry().functions().contains(&function)
        })
    }

    /// Makes handshakes with the `keepers`, or without that list, with the collection's writers.
    async fn search(
        &self,
        current: Option<PeerId>,
        own: Option<PeerId>,
        keepers: Option<&[Digest]>,
    ) -> Result<(PeerId, Reply), Refusal> {
        let group = self.config.group_id();
        let candidates = Arc::clone(&self.calls.requests.candidates().borrow());
        let entries = candidates
            .values()
            .map(mosaik_messaging::functions::status::CandidateInfo::entry);
        let members = entries.filter(|entry| {
            !entry.observes(group)
                && keepers.map_or(entry.groups().contains(group), |all| {
                    all.contains(&node(entry.id()))
                })
        });
        let mut servers: Vec<_> = members.map(|entry| *entry.id()).chain(own).collect();
        let salt = Digest::random();
        servers.sort_by_cached_key(|peer| {
            (
                Some(*peer) != own,
                Some(*peer) != current,
                salt.derive(peer.as_bytes()),
            )
        });
        let located = self.site.locator.find(
            TIMING,
            servers,
            self.is_without_keepers,
            |server, all| async move {
                let hello = self.handshake(server, HELLO_TIMEOUT).await;
                let rank = match &hello {
                    Ok((_, reply)) if write_refusal(server, reply).is_some() => Rank::Impaired,
                    // Prefer the leader, which saves a hop. But stay with the current server,
                    // because a change would abandon the writes in flight.
                    Ok(_) if current == Some(server) => Rank::Preferred,
                    Ok((_, reply)) => rank_answer(server, reply.leader, &all),
                    Err(refusal) => match refusal.kind {
                        Kind::Unavailable | Kind::Object(Fault::NotAllowed) => Rank::Unavailable,
                        Kind::Unreachable | Kind::Object(_) => Rank::Silent,
                        _ => Rank::Refused,
                    },
                };
                (rank, hello)
            },
        );
        self.best(located.await)
    }

    /// Returns the best successful handshake, or else a refusal that sums up the failures.
    fn best(
        &self,
        Located { answers, foreign }: Located<Result<(PeerId, Reply), Refusal>>,
    ) -> Result<(PeerId, Reply), Refusal> {
        let lacks_role = !self.site.groups.has_role()
            && !self.is_without_keepers
            && self.site.locator.sees_servers();
        let unreachable_reason = match (answers.is_empty(), lacks_role) {
            (true, true) => {
                "no node serves it. Servers are running, but create collections only for nodes with the role `client` (MOSAIK_ROLE, --role)"
            }
            (true, false) => "no node serves it",
            (false, _) => "its nodes do not answer, lack tickets or have no majority",
        };
        let (mut reasons, mut is_refused) = (BTreeSet::new(), false);
        for (server, hello) in answers {
            match hello {
                Ok(found) => return Ok(found),
                Err(refusal) => match &refusal.kind {
                    Kind::Unreachable => {}
                    Kind::Unavailable => {
                        reasons.insert(quote_reason(server, &refusal.to_string()));
                    }
                    Kind::Object(fault) => is_refused |= *fault == Fault::NotAllowed,
                    _ => return Err(refusal),
                },
            }
        }
        Err(match foreign {
            Some(refusal) => refusal.into(),
            None if is_refused => Refusal::new(
                Kind::Object(Fault::NotAllowed),
                "its nodes refuse this node's tickets",
                "",
            ),
            None if reasons.is_empty() => {
                Refusal::unreachable(self.site.locator.with_reach(unreachable_reason))
            }
            None => Refusal::offline(Vec::from_iter(reasons).join("; ")),
        })
    }
}
