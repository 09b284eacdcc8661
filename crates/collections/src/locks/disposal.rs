//! [`Disposal`]: lets a node erase a lock from disk without its fencing tokens going backwards.

use {
    crate::{
        Error,
        machine::Packed,
        replicated::Replicated,
        state::{
            State,
            snapshot::{Command, Content, encode},
            timers::{millis, token_step, token_time},
        },
    },
    mosaik_groups::TokenFloor,
    mosaik_node::Network,
    std::{io, sync::Arc, time::UNIX_EPOCH},
};

/// How far beyond the latest fencing token the bound stored on disk is set. The headroom
/// lets most tokens be issued without a disk write.
const RESERVED_TOKENS: u64 = 1 << 10;

/// Keeps a lock's fencing tokens increasing after its data is erased from disk. Relies on
/// the node's [`TokenFloor`], a stored upper bound on the tokens of all erased locks.
#[derive(Clone)]
pub(crate) struct Disposal {
    floor: Arc<TokenFloor>,
    /// The value of `floor` when the lock was opened. No lock erased earlier issued a higher token.
    inherited: u64,
}

/// Returns an upper bound on the tokens issued so far.
fn latest_token<S: State>(content: &Content<S>) -> u64 {
    let timers = content.state.timers();
    timers.map_or(0, |timers| timers.token(content.version))
}

impl Disposal {
    /// Arranges for the lock's data to be erased if its group stops while nobody holds the lock.
    /// Returns `None` if the node has no `TokenFloor` to keep later tokens from going backwards.
    pub(crate) fn new<S: State>(network: &Network, shared: &Replicated<S>) -> Option<Self> {
        let floor = network.groups().token_floor();
        // In a zone, the last member must also erase a lock that others have held, or they could
        // not open it again. Its own floor would not cover their tokens.
        let is_guarded = network.groups().is_guarded();
        // Erase only if `min_voters` is 1. A higher value asks for protection from split brain,
        // which depends on the stored state.
        if shared.group.config().consensus().min_voters == 1 && (is_guarded || floor.is_some()) {
            let (store, floor) = (Arc::clone(&shared.store), floor.clone());
            shared.group.dispose_if(move |last| {
                let content = store.read();
                let covers = |floor: &TokenFloor| latest_token(&content) <= floor.get();
                content.version == last.as_u64()
                    && content.state.len() == 0
// A seal must outlast its members, and a successor keeps its predecessor's token id.
&& content.succession.transitions == 0
                    && (is_guarded || floor.as_deref().is_some_and(covers))
            });
        }
        let floor = floor?;
        let inherited = floor.get();
        Some(Self { floor, inherited })
    }

    /// Ensures that new tokens exceed those of erased locks, even if the clock has been set back.
    /// Call this before acquiring the lock.
    pub(crate) async fn raise_tokens<S: State>(
        &self,
        shared: &Replicated<S>,
    ) -> Result<(), Error<()>> {
        let now = UNIX_EPOCH.elapsed().map_or(0, millis);
        if now > token_time(self.inherited) || latest_token(&shared.store.read()) > self.inherited {
            return Ok(());
        }
        let command = encode::<()>(&Command::RaiseTokens(self.inherited));
        let command = command.map_err(|error| Error::Encoding((), error))?;
        let raised = shared.group.execute(Packed(command.into())).await;
        raised
            .map(drop)
            .map_err(|error| Error::of_command(error, ()))
    }

    /// Stores a bound above `token` on disk, so that tokens keep increasing if the lock is erased.
    /// Call this after acquiring the lock.
    pub(crate) async fn raise_floor(&self, token: u64) {
        let reserved = RESERVED_TOKENS * token_step(token);
        if self.floor.get() >= token.saturating_add(reserved / 2) {
            return;
        }
        let floor = Arc::clone(&self.floor);
        let raised =
            mosaik_peers::util::spawn_blocking(move || floor.raise(token.saturating_add(reserved)));
        if let Err(error) = raised
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)))
        {
            warn!(%error, "cannot store the token floor, so the lock stays on disk");
        }
    }
}
