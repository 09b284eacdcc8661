//! Replays the committed log of each lineage into one of the library's states.
//!
//! A command in the simulated log stands for the bytes that a program has submitted. One that a merge has moved
//! to another lineage is first rewritten from the losing side's state, as the library's driver does.

use {
    crate::{
        failure::Failure,
        history::{Call, OperationId},
        machine::Command,
        queue::Nanos,
        world::World,
    },
    bytes::Bytes,
    mosaik_protocol::consensus::{EntryBody, Lineage},
    mosaik_state::collections::{
        Cx, State,
        merge::{Journal, Rewriter},
        snapshot::{self, Content},
    },
    std::collections::BTreeMap,
};

/// The state at the end of a lineage's committed log.
pub(super) struct Side<S> {
    rewriter: Rewriter<S>,
    entries: usize,
    /// The index of each command, by tag.
    indices: BTreeMap<u64, u64>,
    /// When the last command was replayed.
    pub(super) changed_at: Nanos,
}

impl<S: State> Side<S> {
    pub(super) const fn content(&self) -> &Content<S> {
        &self.rewriter.content
    }

    pub(super) fn had_effect(&self, tag: u64) -> bool {
        let index = self.indices.get(&tag);
        index.is_some_and(|index| self.content().had_effect(*index) == Some(true))
    }
}

/// A command's latest form.
struct Submitted {
    bytes: Bytes,
    /// The lineage that has committed it last.
    lineage: Option<Lineage>,
}

#[derive(Default)]
pub(super) struct Replay<S> {
    empty: S,
    pub(super) sides: BTreeMap<Lineage, Side<S>>,
    submitted: BTreeMap<u64, Submitted>,
    /// The bytes in each place of a log, by tag, index, term and time. A descendant lineage inherits them unchanged.
    logged: BTreeMap<[u64; 4], Bytes>,
}

impl<S: State> Replay<S> {
    pub(super) const fn new(empty: S) -> Self {
        Self {
            empty,
            sides: BTreeMap::new(),
            submitted: BTreeMap::new(),
            logged: BTreeMap::new(),
        }
    }

    /// Proposes a command at `node`, and returns its operation and tag.
    pub(super) fn submit(
        &mut self,
        world: &mut World,
        node: usize,
        command: &snapshot::Command<'_, S::Operation<'_>>,
    ) -> Result<(OperationId, u64), Failure> {
        let value = world.number();
        let operation = world.propose(node, &[(0, Call::Swap(value))], Some(node))?[0];
        let (&tag, _) = world.tags.last_key_value().expect("it was proposed");
        let bytes = snapshot::encode(command).expect("bytes can be encoded");
        let submitted = Submitted {
            bytes: bytes.into(),
            lineage: None,
        };
        self.submitted.insert(tag, submitted);
        Ok((operation, tag))
    }

    /// Replays the new entries, and returns the tags of the commands that had no effect.
    pub(super) fn catch_up(&mut self, world: &World) -> Vec<u64> {
        let mut refused = Vec::new();
        for (&lineage, line) in &world.chronicle.lineages {
            let side = self.sides.entry(lineage).or_insert_with(|| Side {
                rewriter: Rewriter {
                    content: Content::new(self.empty.clone()),
                    journal: Journal::default(),
                },
                entries: 0,
                indices: BTreeMap::new(),
                changed_at: 0,
            });
            let known = core::mem::replace(&mut side.entries, line.entries.len());
            for committed in &line.entries[known..] {
                let Ok(EntryBody::Commands(commands)) = committed.entry.decode() else {
                    continue;
                };
                for (bytes, index) in commands.iter().zip(committed.before.0 + 1..) {
                    let cx = Cx {
                        index,
                        term: committed.entry.term.0,
                        at: commands.time.0,
                        ..Cx::default()
                    };
                    let tag = Command::decode(bytes).tag;
                    let bytes = self.bytes(lineage, tag, cx);
                    let side = self.sides.get_mut(&lineage).expect("it was inserted");
                    side.rewriter.apply(&bytes, cx);
                    side.indices.insert(tag, index);
                    side.changed_at = world.now();
                    refused.extend((!side.had_effect(tag)).then_some(tag));
                }
            }
        }
        refused
    }

    fn bytes(&mut self, lineage: Lineage, tag: u64, cx: Cx) -> Bytes {
        let submitted = self.submitted.get_mut(&tag).expect("it was submitted");
        let logged = self.logged.entry([tag, cx.index, cx.term, cx.at]);
        let bytes = logged.or_insert_with(|| {
            if let Some(loser) = submitted.lineage.replace(lineage) {
                let (loser, command) = (&self.sides[&loser], [submitted.bytes.clone()]);
                let mut carried = loser
                    .rewriter
                    .rewrite(loser.indices[&tag], &command, 1 << 20);
                submitted.bytes = carried.remove(0);
            }
            submitted.bytes.clone()
        });
        bytes.clone()
    }
}
