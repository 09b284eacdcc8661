//! Decides whether a queue may use the operations that older versions of mosaik cannot apply.

use {
    crate::{
        collections::{
            Error, OrderedKey,
            replicated::Replicated,
            state::{Queue, State},
        },
        groups::GroupMember,
    },
    core::time::Duration,
    tokio::time::{Instant, timeout_at},
};

/// How long to wait for a member to connect and tell its version.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

impl<P: OrderedKey> Replicated<Queue<P>> {
    /// Succeeds if the queue is upgraded, or if an operation may upgrade it.
    ///
    /// A member that stays away is assumed to be up to date, so that a dead one does not hold the
    /// queue back. If that is wrong, it receives no writes until it is upgraded.
    pub(in crate::collections) async fn check_upgrade(&self) -> Result<(), Error<()>> {
        let is_upgraded = || self.store.read().state.is_upgraded();
        if is_upgraded() {
            return Ok(());
        }
        // The membership must be current.
        self.refreshed().await?;
        let (bonds, deadline) = (self.group.bonds(), Instant::now() + CONNECT_TIMEOUT);
        while !is_upgraded() {
            let peers = bonds.legacy_by_peer();
            if let Some((peer, _)) = peers.iter().find(|(_, is_legacy)| **is_legacy) {
                return Err(Error::OutdatedMember((), *peer));
            }
            let status = self.status();
            let is_absent = |member: &&GroupMember| {
                !peers.contains_key(&member.peer) && member.peer != self.group.local_id()
            };
            if !status.members.iter().any(|member| is_absent(&member)) {
                break;
            }
            if timeout_at(deadline, bonds.changed()).await.is_err() {
                // Without a majority of upgraded voters, nothing could be committed any more.
                if 2 * status.voters().filter(is_absent).count() >= status.voters().count() {
                    return Err(Error::Offline(()));
                }
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            Digest, Network,
            collections::{PriorityQueue, state::QueueOperation},
            network::Preset,
        },
        serde::{Deserialize, Serialize},
    };

    const HOUR: Duration = Duration::from_hours(1);

    #[derive(Clone, Serialize, Deserialize)]
    enum Task {
        Mail,
    }

    #[derive(Clone, Serialize, Deserialize)]
    enum NewTask {
        Mail,
        Fax,
    }

    async fn mixed_group() -> Result<(), Box<dyn core::error::Error>> {
        let id = Digest::random();
        let start = || Box::pin(Network::builder(id).with_preset(Preset::Isolated).build());
        let (leader, other) = (start().await?, start().await?);
        let jobs = PriorityQueue::<u8, u8, Task>::writer(&leader, "jobs");
        let newer = PriorityQueue::<u8, u8, NewTask>::writer(&leader, "jobs");
        jobs.when().online().await;
        other.discovery().dial(leader.local().addr()).await;
        let reader = PriorityQueue::<u8, u8, Task>::reader(&other, "jobs");
        reader.when().online().await;
        let bonds = jobs.shared.group.bonds();

        // Beside an older member, unreadable and failing jobs are passed with old commands only.
        bonds.pretend_legacy(true);
        jobs.extend((1..=3).map(|key| (1, key, Task::Mail))).await?;
        newer.insert(0, 0, NewTask::Fax).await?;
        let failing = jobs.claim(HOUR).await?.ok_or("no job")?;
        assert_eq!(*failing.key(), 1);
        failing.retry_after(HOUR).await.map_err(|_| "no answer")?;
        let job = jobs.claim(HOUR).await?.ok_or("no job")?;
        assert_eq!(*job.key(), 2);
        let Err(Error::OutdatedMember(job, _)) = job.dead_letter().await else {
            return Err("a new command was accepted".into());
        };
        let refused = jobs.insert_if_absent(1, 9, Task::Mail).await;
        assert!(matches!(refused, Err(Error::OutdatedMember(..))));
        let version = job.done().await.map_err(|_| "no answer")?;
        reader.when().reaches(version).await;
        assert!(!reader.shared.store.read().state.is_upgraded());

        bonds.pretend_legacy(false);
        let job = jobs.claim(HOUR).await?.ok_or("no job")?;
        let version = job.dead_letter().await.map_err(|_| "no answer")?;
        reader.when().reaches(version).await;
        assert_eq!(reader.dead_letters().len(), 1);

        // A member that goes back to an older version receives nothing and can claim nothing.
        bonds.pretend_legacy(true);
        jobs.insert(1, 4, Task::Mail).await?;
        while jobs.status().outdated.is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(!reader.contains_key(&4));
        let old_claim = jobs.shared.submit((), Ok(QueueOperation::Claim(1_000)));
        assert!(!old_claim.await?.applied());
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_queue_is_upgraded_only_without_older_members_and_then_withheld_from_them() {
        let outcome = tokio::time::timeout(testkit::seconds(60), Box::pin(mixed_group())).await;
        outcome.expect("it ends").expect("every step succeeds");
    }
}
