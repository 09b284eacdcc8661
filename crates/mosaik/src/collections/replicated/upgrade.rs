//! Introduces commands that `bc0eff1` or `e3556a92` cannot apply (ADRs 16, 27 and 33).

use {
    super::Replicated,
    crate::{
        collections::{
            Error,
            machine::Packed,
            state::{
                State, Timers,
                snapshot::{Command, SALTED_REVISION, SUCCESSION_REVISION, encode},
                succession::Transition,
            },
        },
        groups::GroupMember,
    },
    core::time::Duration,
    mosaik_primitives::EncodeError,
    mosaik_state::cluster::grants::Need,
    tokio::time::{Instant, sleep, timeout_at},
};

/// How long to wait for a member to connect and tell its version.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How old a new or recovered side must be before it is salted. Each millisecond gives the salt one more
/// starting point for tokens to choose from.
const MIN_SLACK_MS: u64 = 32;

impl<S: State> Replicated<S> {
    /// Succeeds if commands of the protocol revision `revision` may be sent.
    ///
    /// A member that stays away is assumed to be up to date, so that a dead one does not hold the
    /// collection back. If that is wrong, it receives no writes until it is upgraded.
    #[mosaik_macros::precompiled]
    pub(crate) async fn check_revision(&self, revision: u8) -> Result<(), Error<()>> {
        let is_upgraded = || self.store.read().lasting_revision() >= revision;
        if is_upgraded() {
            return Ok(());
        }
        // The membership must be current.
        self.gate.barrier().await?;
        let bonds = self.group.bonds();
        while !is_upgraded() {
            self.check_connected(revision)?;
            let (peers, status) = (bonds.revisions(), self.status());
            let is_absent = |member: &&GroupMember| {
                peers
                    .get(&member.peer)
                    .is_none_or(|theirs| *theirs < revision)
                    && member.peer != self.group.local_id()
            };
            if !status.members.iter().any(|member| is_absent(&member)) {
                break;
            }
            let deadline = Instant::now() + CONNECT_TIMEOUT;
            let deadline = *self.store.upgrade_deadline.lock().get_or_insert(deadline);
            if timeout_at(deadline, bonds.changed()).await.is_err() {
                // Without a majority of upgraded voters, nothing could be committed any more.
                if 2 * status.voters().filter(is_absent).count() >= status.voters().count() {
                    *self.store.upgrade_deadline.lock() = None;
                    return Err(Error::Offline(()));
                }
                return self.check_connected(revision);
            }
        }
        Ok(())
    }

    /// Fails if a connected member is older than `revision`.
    fn check_connected(&self, revision: u8) -> Result<(), Error<()>> {
        let mut peers = self.group.bonds().revisions().into_iter();
        let Some((peer, _)) = peers.find(|(_, theirs)| *theirs < revision) else {
            return Ok(());
        };
        *self.store.upgrade_deadline.lock() = None;
        Err(Error::OutdatedMember((), peer))
    }

    /// Returns the salt of this side. Every founding and recovery draws a random lineage.
    fn own_salt(&self) -> Option<u64> {
        Some(u64::from_le_bytes(
            *self.status().lineage?.as_bytes().first_chunk()?,
        ))
    }

    /// Returns whether [`Replicated::salt_tokens`] must precede a command that issues a token.
    #[inline(never)]
    pub(crate) fn needs_salt(&self) -> bool {
        let salt = self.store.read().salt();
        match salt {
            Some(_) => salt != self.own_salt(),
            None => self.check_connected(SALTED_REVISION).is_ok(),
        }
    }

    /// Makes this side's tokens differ from those of any other, unless a member is too old for that.
    pub(crate) async fn salt_tokens(&self) -> Result<(), Error<()>> {
        // This starts the clock of a new collection, and brings the replica up to date.
        self.commit(encode::<()>(&Command::Tick)).await?;
        if !self.needs_salt() {
            return Ok(());
        }
        let slack_ms = self.store.read().state.timers().map_or(0, Timers::slack_ms);
        if slack_ms < MIN_SLACK_MS {
            sleep(Duration::from_millis(MIN_SLACK_MS - slack_ms)).await;
        }
        match self.check_revision(SALTED_REVISION).await {
            Err(Error::OutdatedMember(..)) => return Ok(()),
            checked => checked?,
        }
        let salt = self.own_salt().ok_or(Error::Offline(()))?;
        self.commit(encode::<()>(&Command::Salt(salt))).await
    }

    /// Commits a transition. The content then shows whether it had an effect.
    pub(crate) fn transition(
        &self,
        transition: Transition<'_, S::Operation<'_>>,
    ) -> impl Future<Output = Result<(), Error<()>>> + Send + Sync + use<S> {
        let (this, command) = (self.clone(), encode(&Command::Transition(transition)));
        async move {
            this.check_revision(SUCCESSION_REVISION).await?;
            this.commit(command).await
        }
    }

    async fn commit(&self, command: Result<Vec<u8>, EncodeError>) -> Result<(), Error<()>> {
        let command = command.map_err(|error| Error::Encoding((), error))?;
        self.gate.check_grant(Need::of_command::<S>(&command))?;
        let committed = self.group.execute(Packed(command.into())).await;
        committed
            .map(drop)
            .map_err(|error| Error::of_command(error, ()))
    }
}
