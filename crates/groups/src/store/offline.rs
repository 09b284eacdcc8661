//! Reads and extends the groups in the store of a stopped node.
//!
//! A status comes from the consensus core, whose outputs are discarded, so the store is unchanged.

use {
    super::{ChunkReader, Opened, open},
    crate::{
        StateMachine,
        status::{self, GroupStatus},
    },
    bytes::Bytes,
    mosaik_peers::util::{GroupId, PeerId, random_u64},
    mosaik_primitives::{
        Digest,
        time::{Instant, UnixMillis},
    },
    mosaik_protocol::consensus::{
        Config, Core, EntryBody, GroupKeyId, Member, OpRun, Origin, Outputs, PeerKey,
        wire::entry::encode_read_back_commands,
    },
    mosaik_state::collections::Cx,
    mosaik_storage::{DiskStore, Entry, LogStore, StoreError, WriteBatch},
    std::io::{self, Read},
};

pub struct Stored {
    pub node: Option<PeerId>,
    /// The status when the node stopped.
    pub status: GroupStatus,
}

/// Reads a group, which must exist in the store. May block.
pub fn stored(store: &mut DiskStore, group: GroupId) -> Result<Stored, StoreError> {
    let Opened { restored, .. } = open(store, group, 0)?;
    let Some(hard) = &restored.hard_state else {
        // The node stopped before it stored anything for the group.
        return Ok(Stored {
            node: None,
            status: GroupStatus::default(),
        });
    };
    let snapshot = restored.snapshot.as_ref().map(|meta| meta.commands);
    let config = Config::new(
        GroupKeyId(*group.as_bytes()),
        hard.member.peer,
        hard.member.incarnation,
        0,
    );
    let core = Core::new(config, restored, Instant::ZERO, &mut Outputs::new());
    let core = core.map_err(|error| StoreError::Corrupt {
        file: "the node's store".to_owned(),
        position: format!("group {group}"),
        what: error.to_string(),
    })?;
    let shown = core.status();
    Ok(Stored {
        node: status::peer_id(&shown.me),
        status: GroupStatus {
            incarnation: shown.me.incarnation,
            lineage: (!shown.lineage.is_none()).then(|| Digest::from_bytes(shown.lineage.0)),
            term: shown.term.into(),
            last: shown.last_command.into(),
            committed: shown.committed.into(),
            log_entries: shown.last.index.distance(shown.base),
            snapshot: snapshot.unwrap_or_default().into(),
            members: status::members(&shown.membership),
            ..GroupStatus::default()
        },
    })
}

/// Returns whether the store has the group, and the group has had a leader. May block.
pub fn has_history(store: &mut DiskStore, group: GroupId) -> Result<bool, StoreError> {
    Ok(store.load(group)?.is_some_and(|state| state.last.index > 1))
}

/// Everything from which a member would rebuild its state.
pub struct Replay<C> {
    pub snapshot: Option<Vec<u8>>,
    /// The later commands with their positions and times. A restored group commits all of them.
    pub commands: Vec<(C, Cx)>,
}

/// Reads a group's snapshot and log. Both are empty if the store lacks the group. May block.
pub fn replay<M: StateMachine>(
    store: &mut DiskStore,
    group: GroupId,
) -> io::Result<Replay<M::Command>> {
    let mut replay = Replay {
        snapshot: None,
        commands: Vec::new(),
    };
    if store.load(group).map_err(io::Error::other)?.is_none() {
        return Ok(replay);
    }
    let Opened {
        restored, chunks, ..
    } = open(store, group, 0).map_err(io::Error::other)?;
    let (mut index, mut saved) = (0, 0);
    if let Some(meta) = restored.snapshot.as_ref().filter(|_| chunks > 0) {
        let (mut reader, position) = ChunkReader::new(store, group, chunks)?;
        reader.read_to_end(replay.snapshot.insert(Vec::new()))?;
        // The saved state may be ahead of the snapshot's place in the log.
        (index, saved) = (meta.commands.0, position.index().as_u64());
    }
    let covered = restored.snapshot.map(|meta| meta.last.index);
    for entry in restored
        .entries
        .iter()
        .filter(|entry| Some(entry.index) > covered)
    {
        let EntryBody::Commands(all) = entry.decode().map_err(io::Error::other)? else {
            continue;
        };
        for bytes in all.iter() {
            index += 1;
            if index > saved {
                let command =
                    M::decode_command(&bytes).map_err(|why| io::Error::other(why.to_string()))?;
                replay.commands.push((
                    command,
                    Cx {
                        index,
                        term: entry.term.0,
                        at: all.time.0,
                        ..Cx::default()
                    },
                ));
            }
        }
    }
    Ok(replay)
}

/// Adds commands with their times to the log of a restored group, which commits all of them. The
/// times must not be before those in the log. Blocks.
pub fn append(
    store: &mut DiskStore,
    group: GroupId,
    commands: impl Iterator<Item = (Bytes, u64)>,
) -> Result<(), StoreError> {
    let last = store.load(group)?.map_or_default(|state| state.last);
    let origin = Origin::Member(Member {
        peer: PeerKey([0; 32]),
        incarnation: random_u64(),
    });
    for ((command, time_ms), first) in commands.zip(1..) {
        let runs = [OpRun {
            origin,
            first,
            count: 1,
        }];
        let entry = Entry {
            index: last.index + first,
            term: last.term,
            payload: encode_read_back_commands(UnixMillis(time_ms), &runs, [&command].into_iter()),
        };
        store.write(WriteBatch::new(group).append([entry]))?;
    }
    Ok(())
}
