//! Reads group status from the store of a stopped node.
//!
//! Runs the consensus core on the stored data but discards its outputs, so the store is unchanged.

use {
    super::{Opened, open},
    crate::{
        groups::status::{self, GroupStatus},
        util::{GroupId, PeerId},
    },
    mosaik_primitives::{Digest, time::Instant},
    mosaik_protocol::consensus::{Config, Core, GroupKeyId, Outputs},
    mosaik_storage::{DiskStore, LogStore, StoreError},
};

pub(crate) struct Stored {
    pub(crate) node: Option<PeerId>,
    /// The status when the node stopped.
    pub(crate) status: GroupStatus,
}

/// Reads a group, which must exist in the store. May block.
pub(crate) fn stored(store: &mut DiskStore, group: GroupId) -> Result<Stored, StoreError> {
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
pub(crate) fn has_history(store: &mut DiskStore, group: GroupId) -> Result<bool, StoreError> {
    Ok(store.load(group)?.is_some_and(|state| state.last.index > 1))
}
