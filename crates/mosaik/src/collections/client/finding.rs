//! Chooses a client's server, and another one when that fails.

use {
    super::connection::Connection,
    crate::{
        collections::service::wire::{Fault, Reply, Request},
        groups::keeping::Custody,
        util::{PeerId, inspection::node},
    },
    core::time::Duration,
    futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered},
    mosaik_primitives::{Digest, backoff::Backoff},
    std::{collections::BTreeMap, sync::Arc},
    tokio::time::{Instant, sleep, timeout},
};

/// How often an idle client checks its server.
const INTERVAL: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
/// How long the current server, or the leader, has to answer before others are used.
const HEAD_START: Duration = Duration::from_millis(500);
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay before the next node is asked too, because the catalog may list dead ones.
const STAGGER: Duration = Duration::from_millis(100);
const MAX_ASKED: u32 = 16;
const MAX_REASON_CHARS: usize = 1_024;
/// How long there is no server before that is a problem.
const GRACE: Duration = Duration::from_secs(4);

/// Runs the handle's migration with a temporary replica.
pub(super) type Migrating = BoxFuture<'static, Result<(), Fault>>;

/// Why there is no server: a refusal, or `Offline` with an explanation.
type Absence = (Fault, String);

#[mosaik_macros::precompiled]
pub(super) async fn run(connection: Arc<Connection>, mut migration: Option<Migrating>) {
    let (mut candidates, mut backoff) = (connection.calls.requests.candidates(), BACKOFF);
    let (mut since, mut keepers, mut refused_at) = (Instant::now(), None, None);
    loop {
        let current = connection.server.borrow().clone().ok();
        match connection.find(current, &mut keepers).await {
            Ok((server, hello)) => {
                let has_migrated = hello.answers.iter().flatten().any(|it| it.applied);
                let refusal = refusal(server, &hello);
                refused_at = refusal.as_ref().and(refused_at.or(Some(Instant::now())));
                connection.explain(
                    refusal.filter(|_| refused_at.is_some_and(|at| at.elapsed() >= GRACE)),
                );
                if let Some(migration) = migration.take().filter(|_| !has_migrated) {
                    if let Err(fault) = migration.await {
                        return connection.choose(Err(fault));
                    }
                    continue;
                }
                connection.log_problem();
                connection.choose(Ok(server));
                // The server is checked in either case.
                let _ = timeout(INTERVAL, connection.doubt.notified()).await;
                (since, backoff) = (Instant::now(), BACKOFF);
            }
            Err((fault, why)) => {
                let has_lasted = since.elapsed() >= GRACE;
                keepers = keepers.filter(|_| !has_lasted);
                // The servers may not have this node's latest ticket yet.
                let fault = if fault == Fault::NotAllowed && !has_lasted {
                    Fault::Offline
                } else {
                    fault
                };
                if has_lasted || fault != Fault::Offline {
                    connection.explain(Some(why));
                }
                connection.choose(Err(fault));
                tokio::select! {
                    Ok(()) = candidates.changed() => {}
                    () = sleep(backoff.next_jittered()) => {}
                }
            }
        }
    }
}

fn account(server: PeerId, why: &str) -> String {
    let why: String = why
        .chars()
        .filter(|it| !it.is_control())
        .take(MAX_REASON_CHARS)
        .collect();
    format!("server {} reports: {why}", server.fmt_short())
}

/// Returns why a server that has answered takes no writes.
fn refusal(server: PeerId, hello: &Reply) -> Option<String> {
    let why = hello
        .answers
        .iter()
        .flatten()
        .find_map(|it| it.item.as_ref())?;
    Some(account(server, &String::from_utf8_lossy(why)))
}

impl Connection {
    fn explain(&self, absence: Option<String>) {
        let before = core::mem::replace(&mut *self.absence.lock(), absence.clone());
        if let Some(why) = absence.filter(|why| before.as_ref() != Some(why)) {
            tracing::warn!(group = ?self.config.group_id(), "waiting for a server: {why}");
        }
    }

    fn choose(&self, server: Result<PeerId, Fault>) {
        self.server
            .send_if_modified(|it| core::mem::replace(it, server) != *it);
    }

    async fn greet(&self, server: PeerId, limit: Duration) -> Result<(PeerId, Reply), Fault> {
        let reply = timeout(limit, self.ask(server, Request::Hello)).await;
        Ok((server, reply.map_err(|_| Fault::Offline)??))
    }

    /// Has the keepers create the collection, and returns them. Returns `None` without a client's role.
    #[mosaik_macros::precompiled]
    pub(super) async fn keepers(&self) -> Result<Option<Vec<Digest>>, Absence> {
        let Some(keepers) = self
            .site
            .keepers
            .as_ref()
            .filter(|_| !matches!(self.config.custody, Custody::Exempt))
        else {
            return Ok(None);
        };
        let reply = Box::pin(keepers.request(&self.config, false)).await;
        match reply.obstacle {
            Some(it) if it.is_refusal => Err((Fault::NotKept(it.to_string()), it.to_string())),
            Some(it) if !reply.exists => Err((Fault::Offline, it.to_string())),
            _ => Ok(Some(reply.keepers)),
        }
    }

    /// `keepers` are those known from earlier. Asking again would wait for a dead one, while leases run out.
    async fn find(
        &self,
        current: Option<PeerId>,
        keepers: &mut Option<Vec<Digest>>,
    ) -> Result<(PeerId, Reply), Absence> {
        let group = self.config.group_id();
        let own = self.site.services.get(group).map(|_| self.local());
        if let Some(first) = current.or(own)
            && let Ok(found) = self.greet(first, HEAD_START).await
            && refusal(first, &found.1).is_none()
        {
            return Ok(found);
        }
        // Any other node could be on a fork.
        if keepers.as_ref().is_none_or(Vec::is_empty) {
            *keepers = self.keepers().await?;
        }
        let candidates = Arc::clone(&self.calls.requests.candidates().borrow());
        let entries = candidates
            .values()
            .map(crate::functions::status::CandidateInfo::entry);
        let members = entries
            .filter(|it| it.groups().contains(group) && !it.observes(group))
            .map(|it| *it.id());
        let mut servers: Vec<_> = members
            .filter(|it| keepers.as_ref().is_none_or(|all| all.contains(&node(it))))
            .collect();
        let salt = Digest::random();
        servers.sort_by_cached_key(|it| (Some(*it) != current, salt.derive(it.as_bytes())));
        let mut hellos = FuturesUnordered::new();
        for (server, turn) in own
            .into_iter()
            .chain(servers.iter().copied())
            .zip(0..MAX_ASKED)
        {
            hellos.push(async move {
                if turn > 0 {
                    sleep(STAGGER * turn).await;
                }
                (server, self.greet(server, HELLO_TIMEOUT).await)
            });
        }
        let why = if hellos.is_empty() {
            "no node serves it"
        } else {
            "its nodes do not answer, lack tickets or have no majority"
        };
        let mut absence = (Fault::Offline, why.to_owned());
        let mut accounts = BTreeMap::new();
        while let Some((server, hello)) = hellos.next().await {
            match hello {
                Ok(found) => {
                    // The leader saves a hop, but a change would abandon the writes in flight.
                    let leader = servers.iter().find(|it| Some(node(it)) == found.1.leader);
                    let stays = current == Some(server) && refusal(server, &found.1).is_none();
                    return Ok(match leader.filter(|it| **it != server && !stays) {
                        Some(leader) => self.greet(*leader, HEAD_START).await.unwrap_or(found),
                        None => found,
                    });
                }
                Err(Fault::NotAllowed) => {
                    absence = (
                        Fault::NotAllowed,
                        "its nodes refuse this node's tickets".to_owned(),
                    );
                }
                Err(Fault::Invalid(why)) => {
                    accounts.insert(server, account(server, &why));
                }
                Err(_) => {}
            }
        }
        if absence.0 == Fault::Offline && !accounts.is_empty() {
            absence.1 = accounts.into_values().collect::<Vec<_>>().join("; ");
        }
        Err(absence)
    }
}
