//! Commits the commands other than operations: salts, transitions and feature levels (ADRs 27 and
//! 33).

use {
    super::Replicated,
    crate::{
        Error,
        machine::Packed,
        state::{
            State, Timers,
            snapshot::{Command, encode},
            succession::Transition,
        },
    },
    core::time::Duration,
    mosaik_peers::util::prefix,
    mosaik_primitives::EncodeError,
    mosaik_state::cluster::{Level, grants::Need},
    tokio::time::sleep,
};

/// How old a new or recovered side must be before it is salted. Each millisecond gives the salt one
/// more starting point for tokens to choose from.
const MIN_SLACK_MS: u64 = 32;

impl<S: State> Replicated<S> {
    /// Raises the collection to `level`, which must precede that level's first command. This node
    /// must support the level.
    ///
    /// Fails while a connected replica lacks the level. A disconnected replica does not prevent the
    /// raise, and stops if it returns with an older release.
    pub async fn raise_level(&self, level: Level) -> Result<(), Error<()>> {
        if self.store.read().level >= level.into() {
            return Ok(());
        }
        // A replica that has just opened has no bonds yet.
        self.gate.barrier().await?;
        let mut peers = self.group.bonds().levels().into_iter();
        if let Some((peer, _)) = peers.find(|(_, theirs)| *theirs < level) {
            return Err(Error::OutdatedMember((), peer));
        }
        self.commit(encode::<()>(&Command::Raise(level.into())))
            .await
    }

    /// Returns the salt of this side of a fork. Every founding and recovery draws a random lineage.
    fn own_salt(&self) -> Option<u64> {
        Some(u64::from_le_bytes(prefix(&self.status().lineage?)))
    }

    /// Returns whether [`Replicated::salt_tokens`] must precede a command that issues a token.
    #[inline(never)]
    pub(crate) fn needs_salt(&self) -> bool {
        let salt = self.store.read().salt();
        salt.is_none() || salt != self.own_salt()
    }

    /// Makes this side's tokens differ from those of any other.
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
        let salt = self.own_salt().ok_or(Error::Offline(()))?;
        self.commit(encode::<()>(&Command::Salt(salt))).await
    }

    /// Commits a transition. The content then shows whether it had an effect.
    pub(crate) fn transition(
        &self,
        transition: Transition<'_, S::Operation<'_>>,
    ) -> impl Future<Output = Result<(), Error<()>>> + Send + Sync + use<S> {
        let (this, command) = (self.clone(), encode(&Command::Transition(transition)));
        async move { this.commit(command).await }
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
