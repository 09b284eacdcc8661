//! Turns a collection into the commands of a migration from itself, which fill an empty collection in one step.

use {
    super::{Migratable, entries::Moved},
    crate::{
        collections::state::{
            Declared, Item, Schema, State,
            snapshot::{Command, Content, encode},
            succession::{Attempt, Transition},
        },
        util::GroupId,
    },
    std::io,
};

const BATCH_BYTES: usize = 1 << 20;

type Split = fn(&Item) -> Option<(&[u8], &[u8])>;
pub(crate) type Sink<'a> = &'a mut dyn FnMut(Vec<u8>) -> io::Result<()>;

/// `H` is any handle of the collection's kind. `split` returns an item's priority and value. Blocks.
pub(in crate::collections) fn run<H: Migratable>(
    content: &Content<H::State>,
    id: GroupId,
    split: Split,
    sink: Sink<'_>,
) -> io::Result<()> {
    let (state, attempt) = (&content.state, Attempt { round: 0, seal: id });
    let mut send = |transition: Transition<'_, <H::State as State>::Operation<'_>>| {
        sink(encode(&Command::Transition(transition)).map_err(io::Error::other)?)
    };
    send(Transition::Prepare(id))?;
    // The order of the types says which is the latest.
    for schema in content.schemas.iter() {
        send(Transition::Copy {
            attempt,
            offset: 0,
            count: 0,
            schema: schema.declared(),
            operations: Vec::new(),
        })?;
    }
    let (untyped, mut offset) = (Schema::none(), 0);
    let mut items = H::in_order(state).into_iter().peekable();
    while let Some(schema) = items.peek().map(|item| item.schema()) {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(item) = items.next_if(|item| item.schema() == schema && bytes < BATCH_BYTES)
        {
            let (priority, value) =
                split(item).ok_or_else(|| io::Error::other("an entry is malformed"))?;
            let mut moved = Moved::new(priority, item.key(), value);
            (moved.ttl, moved.failures) = (
                state.timers().and_then(|timers| timers.left(item.key())),
                H::failures(state, item.key()),
            );
            bytes += moved.bytes();
            batch.push(moved);
        }
        // The type has been declared above, so its fingerprint is enough.
        let (schema, count) = (
            Declared {
                fingerprint: schema,
                ..untyped.declared()
            },
            batch.len() as u64,
        );
        send(Transition::Copy {
            attempt,
            offset,
            count,
            schema,
            operations: H::operations(&batch),
        })?;
        offset += count;
    }
    send(Transition::Open(attempt, content.legacy(id, offset)))?;
    send(Transition::Confirm)
}
