//! A plain state machine, as the program that wrote `group-a4585e67.tgz` has it.

use {
    mosaik::{
        Network, UniqueId,
        groups::{ApplyContext, ConsensusConfig, GroupBuilder, LogReplaySync, StateMachine},
    },
    std::io,
};

/// Counts the bytes of its commands. It starts at 1,000, unlike a `Default`.
pub struct Tally(pub u64);

pub const fn start() -> Tally {
    Tally(1_000)
}

pub fn group(node: &Network) -> GroupBuilder<'_> {
    let consensus = ConsensusConfig::builder().with_max_voters(3);
    let group = node.groups().with_key("tally");
    group.with_consensus_config(consensus.build().unwrap())
}

impl StateMachine for Tally {
    type Command = String;
    type Query = ();
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        "tally.v1".into()
    }

    fn apply(&mut self, text: String, _: &dyn ApplyContext) {
        self.0 += text.len() as u64;
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        out.write_all(&self.0.to_be_bytes()).map(|()| true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes)?;
        self.0 = u64::from_be_bytes(bytes);
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}
