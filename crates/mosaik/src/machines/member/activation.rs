//! A member's part in the activation of a version.

use {
    super::{
        adapter::{ReplicaAnswer, ReplicaQuery},
        host::Host,
        service::POLL,
    },
    crate::machines::Error,
    core::time::Duration,
    mosaik_groups::Consistency,
    mosaik_machines::{Entry, Reply},
    tokio::time::{Instant, sleep},
};

/// How often the voters' statements are looked at.
const INTERVAL: Duration = Duration::from_millis(20);

impl Host {
    /// Calls the roll, and returns the entry that activates `version` once all voters have confirmed
    /// it, and any migration has passed its trial. Returns `None` if the version is active.
    pub(super) async fn prepare_activation(&self, version: u32) -> Result<Option<Entry>, Error> {
        let deadline = Instant::now() + POLL;
        let Ok(Reply::Roll(roll)) = self.propose(&Entry::RollCall).await else {
            return Err(Error::Unavailable("the machine has no majority".to_owned()));
        };
        loop {
            let question = ReplicaQuery::Activation {
                version,
                roll,
                voters: self.voters(),
            };
            match self.ask(question, Consistency::Weak).await {
                Ok(ReplicaAnswer::Activation(Some(trial @ Entry::Try { .. }))) => {
                    // A trial changes nothing, even if it is not confirmed.
                    let proposed = self.propose(&trial).await;
                    proposed.map_err(|why| Error::Unavailable(why.to_string()))?;
                    if Instant::now() >= deadline {
                        return Err(Error::Trying);
                    }
                }
                Ok(ReplicaAnswer::Activation(entry)) => return Ok(entry),
                Ok(_) => unreachable!("the question is for an activation"),
                Err(Error::VotersLackVersion { .. } | Error::Trying)
                    if Instant::now() < deadline => {}
                Err(why) => return Err(why),
            }
            sleep(INTERVAL).await;
        }
    }

    pub(super) async fn activate(&self, version: u32) -> Result<(), Error> {
        let Some(entry) = self.prepare_activation(version).await? else {
            return Ok(());
        };
        match self.propose(&entry).await? {
            Reply::Done => Ok(()),
            Reply::NotActivated(why) => Err(why),
            _ => Err(Error::Unavailable("the leader has changed".to_owned())),
        }
    }
}
