//! Tells the other processes on a keeper's machine which names the servers keep.

use {
    super::{Keeper, registry::State},
    core::time::Duration,
    mosaik_groups::founding::servers,
    mosaik_peers::util::blocking,
    mosaik_primitives::Digest,
    mosaik_state::cluster::registry::{Standing, TOPIC_PREFIX},
    tokio::time::sleep,
};

/// How often the notes are rewritten, in case a cleaner of temporary files has removed them.
const REFRESH_INTERVAL: Duration = Duration::from_mins(1);
/// The pause after a pass, for each key. A pass covers all keys, so its cost grows with their
/// number.
const PAUSE_PER_KEY: Duration = Duration::from_micros(200);

/// Returns the names of written collections, and the ids of other groups. Leaves out topics,
/// because only servers create them.
fn keys(state: &State) -> Vec<Digest> {
    let groups = state.origins.keys().filter(|group| {
        let description = state.descriptions.get(*group);
        description.is_none_or(|bytes| !bytes.starts_with(TOPIC_PREFIX))
    });
    let key = |group: &Digest| match state.directory.objects.get(group) {
        Some(object) if object.standing > Standing::Unwritten && !state.is_machine(group) => {
            object.name
        }
        _ => *group,
    };
    groups.map(key).collect()
}

impl Keeper {
    pub(super) async fn note_names(&self) {
        let Some(notes) = self.node.groups.notes() else {
            return;
        };
        let (mut state, mut changed) = (self.state.clone(), self.changed.subscribe());
        loop {
            // Wait for the registry to catch up, or it may lack names that an earlier run has
            // noted.
            if let Some(identity) = self.identity().filter(|own| self.is_confirmed(own)) {
                let keys = keys(&state.borrow_and_update());
                let (discovery, notes) =
                    (self.node.discovery.clone(), std::sync::Arc::clone(&notes));
                let pause = PAUSE_PER_KEY * keys.len() as u32;
                blocking(move || {
                    notes.note_cluster();
                    servers::note_server(&discovery, identity.cluster, notes.directory(), &keys);
                })
                .await;
                sleep(pause).await;
            }
            tokio::select! {
                Ok(()) = state.changed() => {}
                Ok(()) = changed.changed() => {}
                () = sleep(REFRESH_INTERVAL) => {}
            }
        }
    }
}
