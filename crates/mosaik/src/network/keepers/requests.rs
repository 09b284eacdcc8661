//! A keeper's answers to its clients.

use {
    super::{
        Keeper, Obstacle, kept,
        registry::{Command, MAX_GROUPS},
        wire::{MAX_BATCH, Reply, Request, function},
    },
    crate::{functions::Handler, peer::PeerInfo, util::GroupId},
    futures::future::BoxFuture,
    std::sync::Arc,
};

const MAX_CONCURRENT: usize = 64;

/// Opens collections from their descriptions. The server implements this.
pub(crate) trait Host: Send + Sync {
    /// Checks the description that `client` has sent, and has the registry record it.
    fn admit<'a>(
        &'a self,
        group: GroupId,
        description: &'a [u8],
        client: &'a PeerInfo,
    ) -> BoxFuture<'a, Result<(), Obstacle>>;

    /// Returns why a recorded collection is not open on this node, if there is such a collection.
    fn failure(&self) -> Option<Obstacle>;
}

impl Keeper {
    pub(super) fn serve(self: &Arc<Self>) -> Handler<Request, Reply, ()> {
        // The keeper owns the functions, so a strong reference would form a cycle.
        let weak = Arc::downgrade(self);
        let handler = self.node.functions.handler().with_function_id(function());
        let served =
            handler
                .with_max_concurrent(MAX_CONCURRENT)
                .serve(move |request: Request, context| {
                    let keeper = weak.upgrade();
                    async move {
                        let keeper = keeper.ok_or(())?;
                        let obstacle = keeper.answer(&request, context.caller_info()).await.err();
                        let exists = request.group.is_some_and(|id| keeper.exists(&id));
                        Ok(Reply {
                            exists,
                            keepers: keeper.keepers(),
                            obstacle,
                        })
                    }
                });
        served.expect("a node that is starting has no other handlers")
    }

    async fn answer(&self, request: &Request, client: &PeerInfo) -> Result<(), Obstacle> {
        self.check_registry()?;
        if request.existing.len() > MAX_BATCH {
            return Err(Obstacle::refusal(
                "the request names too many groups",
                "Upgrade the keepers.",
            ));
        }
        self.adopt(&request.existing).await?;
        let Some(id) = request.group else {
            return Ok(());
        };
        let mut groups = kept(&self.node.groups).into_iter();
        let group = groups.find(|group| *group.config.group_id() == id && !group.is_observer);
        let is_described = self.state.borrow().descriptions.contains_key(&id);
        let host = self
            .host
            .lock()
            .clone()
            .filter(|_| !request.description.is_empty());
        match host {
            Some(host) if is_described || group.is_none() => {
                let host = host
                    .upgrade()
                    .ok_or_else(|| Obstacle::passing("the server is stopping"))?;
                host.admit(id, &request.description, client).await?;
            }
            None if group.is_none() && !is_described => return Err(not_run(request)),
            _ => {}
        }
        let group =
            group.ok_or_else(|| Obstacle::passing("the servers are opening the collection"))?;
        self.check_group(&group)
    }

    /// Records a collection's description, unless `limit` collections have one.
    pub(crate) async fn describe(
        &self,
        group: GroupId,
        description: Vec<u8>,
        limit: u32,
    ) -> Result<(), Obstacle> {
        if self.state.borrow().descriptions.len() < limit as usize {
            self.execute(Command::Describe {
                group,
                description,
                limit,
            })
            .await?;
        }
        if self.state.borrow().descriptions.contains_key(&group) {
            return Ok(());
        }
        Err(Obstacle::refusal(
            format!("the servers have reached their limit of {limit} collections"),
            "Raise --max-collections. For many locks, use one `Locks` collection.",
        ))
    }

    pub(super) fn check_room(&self) -> Result<(), Obstacle> {
        if self.state.borrow().origins.len() < MAX_GROUPS {
            return Ok(());
        }
        Err(Obstacle::refusal(
            format!("the keepers' registry has reached its limit of {MAX_GROUPS} groups"),
            "Use another network for further groups.",
        ))
    }
}

fn not_run(request: &Request) -> Obstacle {
    let detail = if request.description.is_empty() {
        "the group has a state machine of its own, which the keepers do not run"
    } else {
        "the keepers are not servers, and their programs have not opened this collection as writers"
    };
    Obstacle::refusal(
        detail,
        "Open it with the same types and settings in every keeper's program, or exempt it with \
         `without_keepers`.",
    )
}
