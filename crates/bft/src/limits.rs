//! The bounds and timeouts of a group. All its nodes must agree on the bounds.

use core::ops::RangeInclusive;

/// Milliseconds, or a time in milliseconds since the Unix epoch.
pub(crate) type Millis = u64;

pub(crate) const VALIDATORS: RangeInclusive<usize> = 4..=16;

pub(crate) const ENVELOPE_BYTES: usize = 64 << 10;
pub(crate) const ENVELOPE_COMMANDS: usize = 256;
/// The results of one envelope together.
pub(crate) const RESULT_BYTES: usize = 64 << 10;
pub(crate) const STATE_BYTES: usize = 256 << 20;
pub(crate) const CHUNK_BYTES: usize = 512 << 10;

/// An envelope weighs its bytes, but at least this much, which stands for verifying its signature.
pub(crate) const MIN_WEIGHT: usize = 512;
/// Likewise for the pairings that open a sealed envelope.
pub(crate) const MIN_SEALED_WEIGHT: usize = 16 << 10;
pub(crate) const BLOCK_WEIGHT: usize = 512 << 10;
/// A full pool holds the group's clock back by as many blocks.
pub(crate) const POOL_WEIGHT: usize = 16 * BLOCK_WEIGHT;
pub(crate) const SENDER_WEIGHT: usize = POOL_WEIGHT / 4;
/// This much of each validator's own envelopes, such as its reports, needs no ticket.
pub(crate) const OWN_WEIGHT: usize = POOL_WEIGHT / 4 / *VALIDATORS.end();
/// The envelopes that one validator has proposed, and that wait for their time.
pub(crate) const WAITING_WEIGHT: usize = 8 * BLOCK_WEIGHT;
pub(crate) const DEALER_LOG_BYTES: usize = 8 << 10;

/// The largest message with blocks or a part of a checkpoint.
pub(crate) const MESSAGE_BYTES: usize = 2 << 20;
/// The largest message from a client, and of the consensus engine.
pub(crate) const SMALL_MESSAGE_BYTES: usize = ENVELOPE_BYTES + 16;

/// How far an expiry may be ahead of the group's clock.
pub(crate) const MAX_LIFETIME: Millis = 60_000;
/// How long after its expiry the group remembers whether it applied an envelope.
pub(crate) const MEMORY: Millis = 30_000;
/// Envelopes that are sealed until the same slot share a key.
pub(crate) const SLOT: Millis = 100;

pub(crate) const CHECKPOINT_BLOCKS: u64 = 1_000;
/// A validator stops voting while this many final blocks have no certificate.
pub(crate) const MAX_UNCERTIFIED: u64 = 64;
/// A validator holds no block that is further ahead of its last final one.
pub(crate) const MAX_AHEAD: u64 = 1_024;

/// How long a block has to reach a quorum.
pub(crate) const VIEW: Millis = 1_000;
pub(crate) const TICK: Millis = 25;
/// How long a leader waits for an envelope before it proposes an empty block.
pub(crate) const IDLE: Millis = 100;
/// A node that has made no progress for this long repeats its requests and shares.
pub(crate) const RETRY: Millis = 300;
/// A replica whose clock is further off this machine's does not count as current, and a block whose
/// stamp is further ahead gets no vote.
pub(crate) const MAX_STALENESS: Millis = 10_000;

/// Returns whether `timeout` has passed. If the system's clock was set back, the timeout has
/// passed too, so that no timer waits for the old time.
pub(crate) const fn has_passed(timeout: Millis, since: Millis, now: Millis) -> bool {
    now.abs_diff(since) >= timeout
}

pub(crate) fn millis(time: std::time::SystemTime) -> Millis {
    let since = time.duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis().try_into().unwrap_or(u64::MAX))
}

pub(crate) fn system_time(time: Millis) -> std::time::SystemTime {
    let since = core::time::Duration::from_millis(time);
    let time = std::time::UNIX_EPOCH.checked_add(since);
    time.unwrap_or(std::time::UNIX_EPOCH)
}
