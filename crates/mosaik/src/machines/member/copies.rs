//! [`Copies`]: the states that clients are exporting from this member.

use {
    super::{
        adapter::{ReplicaAnswer, ReplicaQuery},
        host::Host,
    },
    crate::machines::{Error, wire::Answer},
    core::time::Duration,
    mosaik_groups::Consistency,
    mosaik_machines::{Export, PartName},
    mosaik_peers::{
        discovery::Discovery,
        util::{PeerId, inspection::node, random_u64, spawn_blocking},
    },
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
    tokio::time::sleep,
    tokio_util::task::AbortOnDropHandle,
};

/// How long a copy waits for its client's next request. It keeps old files on the disk meanwhile.
const PATIENCE: Duration = Duration::from_mins(1);
/// How long a copy stays after its last part, in case the client asks for that again.
const LAST_PATIENCE: Duration = Duration::from_secs(5);
const MAX_COPIES: usize = 16;

struct Held {
    /// Whether the client has yet to get the last part.
    is_open: bool,
    export: Arc<Export>,
    _expiry: AbortOnDropHandle<()>,
}

/// By their clients and numbers.
#[derive(Default)]
pub(super) struct Copies(Arc<Mutex<BTreeMap<(PeerId, u64), Held>>>);

impl Copies {
    /// Returns a part of a copy, or else the first part of a new one.
    pub(super) async fn part(
        &self,
        host: &Host,
        discovery: &Discovery,
        client: PeerId,
        wanted: Option<(u64, PartName)>,
    ) -> Result<Answer, Error> {
        let (number, export, name) = if let Some((number, name)) = wanted {
            let found = self
                .0
                .lock()
                .get(&(client, number))
                .map(|held| Arc::clone(&held.export));
            let why = "the member has restarted, or has waited a minute for this request";
            (
                number,
                found.ok_or_else(|| Error::Invalid(why.to_owned()))?,
                name,
            )
        } else {
            let waiting = self.0.lock().values().filter(|held| held.is_open).count();
            if waiting >= MAX_COPIES {
                return Err(Error::Unavailable(
                    "too many exports are running".to_owned(),
                ));
            }
            let ReplicaAnswer::Export(export) =
                host.ask(ReplicaQuery::Export, Consistency::Strong).await?
            else {
                unreachable!("the question is for a copy");
            };
            (random_u64(), export, PartName::State(0))
        };
        let read = Arc::clone(&export);
        let part = spawn_blocking(move || read.part(&name)).await;
        let part = part.map_err(|_| Error::Closed)??;
        let (all, is_open) = (Arc::downgrade(&self.0), part.next.is_some());
        let expiry = discovery.tasks().spawn_owned(async move {
            sleep(if is_open { PATIENCE } else { LAST_PATIENCE }).await;
            drop(
                all.upgrade()
                    .map(|all| all.lock().remove(&(client, number))),
            );
        });
        let held = Held {
            export,
            is_open,
            _expiry: expiry,
        };
        self.0.lock().insert((client, number), held);
        Ok(Answer::Part(node(&host.group.local_id()), number, part))
    }
}
