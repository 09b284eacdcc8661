//! Decides whether a queue may use the operations that nodes of `bc0eff1` cannot apply.

use crate::collections::{
    Error, OrderedKey,
    replicated::Replicated,
    state::{Queue, snapshot::UPGRADED_REVISION},
};

impl<P: OrderedKey> Replicated<Queue<P>> {
    /// Succeeds if the queue is upgraded, or if an operation may upgrade it.
    pub(in crate::collections) async fn check_upgrade(&self) -> Result<(), Error<()>> {
        self.check_revision(UPGRADED_REVISION).await
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            Digest, Network,
            collections::{
                PriorityQueue,
                state::{QueueOperation, State},
            },
            network::Preset,
        },
        core::time::Duration,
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
        bonds.pretend_revision(0);
        jobs.extend((1..=3).map(|key| (1, key, Task::Mail))).await?;
        newer.insert(0, 0, NewTask::Fax).await?;
        let failing = jobs.claim(HOUR).await?.ok_or("no job")?;
        assert_eq!(*failing.key(), 1);
        failing.retry_after(HOUR).await.map_err(|_| "no answer")?;
        let job = jobs.claim(HOUR).await?.ok_or("no job")?;
        assert_eq!(*job.key(), 2);
        let Err(Error::OutdatedMember(job, _)) = job.reject().await else {
            return Err("a new command was accepted".into());
        };
        let refused = jobs.insert_if_absent(1, 9, Task::Mail).await;
        assert!(matches!(refused, Err(Error::OutdatedMember(..))));
        let version = job.done().await.map_err(|_| "no answer")?;
        reader.when().reaches(version).await;
        assert!(!reader.shared.store.read().state.is_upgraded());

        bonds.pretend_revision(1);
        let job = jobs.claim(HOUR).await?.ok_or("no job")?;
        let version = job.reject().await.map_err(|_| "no answer")?;
        reader.when().reaches(version).await;
        assert_eq!(reader.dead_letters().len(), 1);

        // A member that goes back to an older version receives nothing and can claim nothing.
        bonds.pretend_revision(0);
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
