//! The state machine of `mosaik-bft run`, the demo and the benchmark.

use {
    mosaik::{
        Bytes, Digest, UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    std::io,
};

pub(crate) const SIGNATURE: UniqueId = mosaik::id!("mosaik-bft.ledger");

/// Numbers its entries, and hashes them with their senders. Equal hashes mean one order.
#[derive(Debug, Default)]
pub(crate) struct Ledger(u64, Digest);

impl StateMachine for Ledger {
    type Command = Bytes;
    type Query = ();
    /// The number of entries, and their hash.
    type QueryResult = (u64, Digest);
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        SIGNATURE
    }

    fn apply(&mut self, entry: Bytes, ctx: &dyn ApplyContext) {
        let sender = ctx.sender().map(|sender| *sender.as_bytes());
        *self = Self(
            self.0 + 1,
            self.1.derive(sender.unwrap_or_default()).derive(entry),
        );
    }

    fn apply_with_result(&mut self, entry: Bytes, ctx: &dyn ApplyContext) -> Option<(u64, Digest)> {
        self.apply(entry, ctx);
        Some(self.query(()))
    }

    fn query(&self, (): ()) -> (u64, Digest) {
        (self.0, self.1)
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        out.write_all(&self.0.to_be_bytes())?;
        out.write_all(self.1.as_bytes())?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let (mut count, mut hash) = ([0; 8], [0; 32]);
        from.read_exact(&mut count)?;
        from.read_exact(&mut hash)?;
        *self = Self(u64::from_be_bytes(count), Digest::from_bytes(hash));
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

impl mosaik_bft::Machine for Ledger {}
