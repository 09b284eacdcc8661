//! Makes the shared log's table agree with the registry (ADR 66).
//!
//! The two are separate groups, so either can be ahead on a server, and a recovery can lose the
//! latest changes of either. Every step here is safe to repeat, and to take with an old registry.

use {
    super::{
        TopicServer,
        log::{Change, Label, Log},
        replica::Replica,
    },
    crate::registry::description_of,
    core::{convert::Infallible, time::Duration},
    mosaik_peers::util::{
        GroupId,
        inspection::{
            problem_kind,
            report::{Problem, Subject},
        },
        report,
    },
    mosaik_state::cluster::{Fate, Generation},
    mosaik_topics::wire::Refusal,
    std::collections::{BTreeMap, BTreeSet},
    tokio::time::timeout,
};

const INTERVAL: Duration = Duration::from_secs(1);
/// The most topics that one command removes.
const MAX_REMOVED: usize = 1_024;
const LOST_MOVE: &str = "a recovery has lost the topic's move to the shared log";
const LOST_MOVE_REMEDY: &str = "If this lasts, drop the topic, and import it from a backup.";

impl TopicServer {
    /// Takes one step towards making the topic's shared log agree with the registry. Returns
    /// `false` if the topic is leaving that log, so that the caller must wait for the registry's
    /// next change.
    pub(super) async fn settle(&self, name: &str, id: GroupId) -> Result<bool, Refusal> {
        let keeper = &self.node.keeper;
        let home = keeper.state.borrow().group_of(&id);
        keeper.check_keeps(&home)?;
        let log = self
            .open_shared(&home)
            .ok_or_else(|| Refusal::offline("the server is opening the shared log"))?;
        let listed = || {
            let state = keeper.state.borrow();
            let object = state.directory.objects.get(&id);
            let generation = object.filter(|_| state.group_of(&id) == home)?.generation;
            Some((generation, state.directory.position(), state.has_moved(&id)))
        };
        let Some((generation, seen, is_moved)) = listed() else {
            return Ok(true);
        };
        if log.table.has_sealed(name, generation) {
            return Ok(false);
        }
        let known = log.table.get(name).map(|store| store.label.lock().clone());
        let change = match known {
            Some(label) if label.generation == generation => {
                return log.follow().await.map(|()| true);
            }
            Some(label) => {
                // Catch up after reading the table, so that only a recovery explains a topic that
                // the registry does not know.
                keeper.refresh().await?;
                let fate = keeper.state.borrow().fate(&id, label.generation);
                match (fate, listed()) {
                    (Fate::Dropped, Some((_, seen, _))) => Change::Remove {
                        labels: vec![label],
                        seen,
                    },
                    (Fate::Unknown, Some((generation, ..))) => Change::Renew(label, generation),
                    _ => return Ok(true),
                }
            }
            None if is_moved => {
                log.refresh().await?;
                keeper.refresh().await?;
                let is_lost = log.table.get(name).is_none()
                    && !log.table.has_sealed(name, generation)
                    && listed().is_some_and(|now| now.0 == generation);
                return if is_lost {
                    Err(Refusal::offline(format!("{LOST_MOVE}. {LOST_MOVE_REMEDY}")))
                } else {
                    Ok(true)
                };
            }
            None => Change::add_empty(name, generation, seen),
        };
        log.prepare(change.into()).await?;
        // The log refuses a topic from a server whose registry is old.
        if log.table.get(name).is_none() {
            keeper.refresh().await?;
        }
        Ok(true)
    }

    /// Removes the dropped topics from the log, and lists again those that the registry has lost.
    async fn reconcile(&self, log: &Log) -> Result<(), Refusal> {
        let (keeper, labels) = (&self.node.keeper, log.table.labels());
        let with_fate = |wanted: Fate| -> (Vec<Label>, Generation) {
            let state = keeper.state.borrow();
            let found = labels
                .iter()
                .filter(|(id, label)| state.fate(id, label.generation) == wanted);
            (
                found.map(|(_, label)| label.clone()).collect(),
                state.directory.position(),
            )
        };
        let (dropped, seen) = with_fate(Fate::Dropped);
        for labels in dropped.chunks(MAX_REMOVED).map(<[_]>::to_vec) {
            log.prepare(Change::Remove { labels, seen }.into()).await?;
        }
        if with_fate(Fate::Unknown).0.is_empty() {
            return Ok(());
        }
        keeper.refresh().await?;
        let mut outcome = Ok(());
        for label in with_fate(Fate::Unknown).0 {
            if log.table.get(&label.name).is_some() {
                let listed = self
                    .list_topic(&label.name, *log.group.id(), u32::MAX, false)
                    .await;
                outcome = outcome.and(listed.map(drop::<Replica>));
            }
        }
        outcome
    }

    /// Reports the topics whose move the registry has recorded but the log has lost, and those that
    /// a recovered registry has created again in another log. `shown` has the ones that were
    /// reported last time.
    async fn report_lost_moves(
        &self,
        log: &Log,
        shown: &mut BTreeSet<GroupId>,
    ) -> Result<(), Refusal> {
        let keeper = &self.node.keeper;
        let absent = || -> BTreeSet<GroupId> {
            let labels: BTreeMap<_, _> = log.table.labels().into_iter().collect();
            let (state, own) = (keeper.state.borrow(), log.group.id());
            let homes = state.logs.homes.iter();
            let lost = homes.filter(|(id, home)| match labels.get(*id) {
                None => home.log == *own && state.has_moved(id),
                Some(label) => {
                    home.log != *own
                        && state.fate(id, label.generation) == Fate::Unknown
                        && log.table.by_key(&label.key).is_some()
                }
            });
            lost.map(|(id, _)| *id).collect()
        };
        let mut lost = absent();
        if !lost.is_empty() {
            log.refresh().await?;
            keeper.refresh().await?;
            lost = &lost & &absent();
        }
        for id in lost.union(shown) {
            let description = description_of(keeper, id);
            let name = super::topic_names(description.as_ref().map(|bytes| (id, bytes))).pop();
            let problem = name.filter(|_| lost.contains(id)).map(|name| {
                report!(Problem {
                    is_error: true,
                    kind: problem_kind::MISSING_ITEMS.to_owned(),
                    subject: report!(Subject { id: *id, name }),
                    detail: LOST_MOVE.to_owned(),
                    remedy: LOST_MOVE_REMEDY.to_owned(),
                })
            });
            log.table.show(
                &log.group.shared(),
                (problem_kind::MISSING_ITEMS, *id),
                problem,
            );
        }
        *shown = lost;
        Ok(())
    }

    /// Compares the table with the registry after each drop, and at most once a second after other
    /// changes. Only the log's leader changes either.
    pub(super) async fn follow_registry(&self) -> Infallible {
        let (keeper, changes) = (&self.node.keeper, self.node.groups.changes());
        let (mut registry, mut known) = (keeper.state.clone(), BTreeMap::<_, (_, _)>::new());
        loop {
            let (erase_upto, epoch) = {
                let directory = &registry.borrow().directory;
                (directory.erase_upto, directory.epoch)
            };
            let logs = self.shared_logs();
            changes.set_shared_topics(logs.iter().map(|log| log.table.len()).sum());
            known.retain(|id, _| logs.iter().any(|log| log.group.id() == id));
            for log in logs {
                let (compared, lost) = known.entry(*log.group.id()).or_default();
                let leads = log.group.is_leader();
                let inputs = Some((erase_upto, epoch, leads, log.table.revision()));
                let has_leader = log.group.leader().is_some();
                if inputs != *compared
                    && has_leader
                    && log.table.is_current()
                    && keeper.serving().is_ok()
                {
                    let reconciled = if leads {
                        self.reconcile(&log).await
                    } else {
                        Ok(())
                    };
                    match reconciled.and(self.report_lost_moves(&log, lost).await) {
                        Ok(()) => *compared = inputs,
                        // The log, the registry and the erasure report what keeps failing.
                        Err(refusal) => {
                            debug!(?refusal, "cannot compare the shared log with the registry");
                        }
                    }
                }
            }
            let dropped = registry.wait_for(|state| state.directory.erase_upto != erase_upto);
            let interval = INTERVAL.max(5 * self.node.groups.pause_after_pass());
            let has_stopped = matches!(timeout(interval, dropped).await, Ok(Err(_)));
            if has_stopped {
                // The task that opens the topics reports why.
                core::future::pending::<()>().await;
            }
        }
    }
}
