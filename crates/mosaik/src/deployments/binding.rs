//! [`Binding`]: a node's attachment to one deployment.

use {
    super::{
        advert::Mismatch,
        deployment::Deployment,
        error::{BindError, NoOperatorsRule},
        fingerprint::Fingerprint,
        history::{History, Step},
        machine::DeployedMachine,
        observer::Observer,
        search::{self, BindOptions},
        successor::Successor,
        surface::{Item, ItemKind, Node, Surface},
    },
    core::marker::PhantomData,
    mosaik_peers::util::impl_debug,
    std::{collections::BTreeMap, sync::Arc},
    tokio::sync::watch,
    tokio_util::task::AbortOnDropHandle,
};

/// A node's attachment to one deployment, which watches for its successor. Cheap to clone.
///
/// It does not keep the network running. After the network has closed, calls through the handles
/// return errors.
///
/// # Cancel safety
/// `superseded` and `closed` are cancel safe. A cancelled `follow` or `follow_as` may have accepted
/// the successor's record, and can be repeated.
pub struct Binding<D> {
    inner: Arc<Inner>,
    service: PhantomData<fn() -> D>,
}

struct Inner {
    surface: Surface,
    observer: Arc<Observer>,
    _watching: AbortOnDropHandle<()>,
}

/// Everything that a binding needs from a configuration.
pub(super) struct Plan {
    pub(super) fingerprint: Fingerprint,
    pub(super) items: Vec<Item>,
}

impl Plan {
    pub(super) fn new<D: Deployment>(config: &D::Config) -> Self {
        let items = D::surface(config);
        let fingerprint = Fingerprint::new(D::SERVICE, D::SCHEMA, config, &items);
        Self { fingerprint, items }
    }

    /// Fails if the instance names an operator, but an item does not say who may serve it. The
    /// operator's key would look as if it restricted the servers, which it does not.
    pub(super) fn check_operators(&self) -> Result<(), NoOperatorsRule> {
        // A `read_write` collection cannot have an `operators` rule.
        let is_unstated =
            |item: &&Item| !item.states_operators && item.kind != ItemKind::ReadWriteCollection;
        let unstated = self.items.iter().find(is_unstated);
        match self.fingerprint.operator().and(unstated) {
            Some(item) => Err(NoOperatorsRule { item: item.name }),
            None => Ok(()),
        }
    }

    /// Makes the items' rules use the credentials of `node`.
    fn use_credentials(&mut self, node: &Node) {
        let owner = node.discovery.owner();
        for item in &mut self.items {
            item.users.bind(&owner);
            item.operators.bind(&owner);
        }
    }

    /// Creates a binding without waiting for a server.
    pub(super) fn attach<D>(mut self, node: Node) -> Binding<D> {
        self.use_credentials(&node);
        let history = watch::Sender::default();
        let observer = Observer::new(&node.discovery, self.fingerprint, history);
        Binding::start(node, observer, self.items)
    }

    pub(super) async fn bind<D: Deployment>(
        mut self,
        node: Node,
        history: watch::Sender<History>,
        options: BindOptions,
    ) -> Result<D::Handles, BindError> {
        self.check_operators()?;
        self.use_credentials(&node);
        let observer = Observer::new(&node.discovery, self.fingerprint, history);
        Box::pin(search::find_server(&observer, &self.items, options)).await?;
        Ok(D::handles(Binding::start(node, observer, self.items)))
    }
}

impl<D> Binding<D> {
    fn start(node: Node, observer: Observer, items: Vec<Item>) -> Self {
        let observer = Arc::new(observer);
        let inner = Inner {
            _watching: (node.discovery.tasks()).spawn_owned(Arc::clone(&observer).run()),
            surface: Surface {
                node,
                deployment: observer.fingerprint.id(),
                path: observer.fingerprint.path(),
                items,
            },
            observer,
        };
        Self {
            inner: Arc::new(inner),
            service: PhantomData,
        }
    }

    pub(super) fn observer(&self) -> &Observer {
        &self.inner.observer
    }

    #[doc(hidden)]
    pub fn surface(&self) -> &Surface {
        &self.inner.surface
    }

    #[doc(hidden)]
    pub fn machine<M>(&self, index: usize) -> DeployedMachine<M> {
        DeployedMachine::new(self.fingerprint(), &self.surface().items[index])
    }

    /// Returns the deployment's fingerprint.
    pub fn fingerprint(&self) -> &Fingerprint {
        &self.observer().fingerprint
    }

    /// Returns the deployment's successor, if any peer has advertised a valid one.
    pub fn successor(&self) -> Option<Successor> {
        let history = self.observer().history.borrow();
        Some(history.after(self.fingerprint())?.record.clone())
    }

    /// Resolves when [`Binding::successor`] has a value. After the network has
    /// [closed](Binding::closed), no further record arrives.
    pub fn superseded(&self) -> impl Future<Output = Successor> + Send + 'static + use<D> {
        let inner = Arc::clone(&self.inner);
        async move {
            let observer = &inner.observer;
            let mut history = observer.history.subscribe();
            loop {
                if let Some(step) = history.borrow_and_update().after(&observer.fingerprint) {
                    return step.record.clone();
                }
                let changed = history.changed().await;
                changed.expect("the observer holds the sender");
            }
        }
    }

    /// Returns two different records that the operator signed for one deployment of this instance,
    /// at any epoch, if this node has seen such a pair.
    pub fn conflict(&self) -> Option<[Successor; 2]> {
        let history = self.observer().history.borrow();
        history.steps().find_map(|(_, step)| step.conflict())
    }

    /// Returns the other deployments that peers now advertise for this instance. Earlier epochs are
    /// left out, and so are later ones once this deployment has a successor.
    pub fn mismatches(&self) -> Vec<Mismatch> {
        let peers = self.observer().refresh();
        let found = self.observer().unexpected(&peers).into_iter();
        let distinct: BTreeMap<_, _> = found
            .map(|(_, mismatch)| (mismatch.deployment, mismatch))
            .collect();
        distinct.into_values().cloned().collect()
    }

    /// Resolves when the network has closed.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + 'static + use<D> {
        let discovery = self.observer().discovery.clone();
        async move { discovery.tasks().cancelled().await }
    }
}

impl<D: Deployment> Binding<D> {
    /// Checks that `successor` leads from this deployment to the one that `config` describes, and
    /// binds to that.
    ///
    /// This succeeds even if the new deployment is superseded too, so that a reader can walk the
    /// whole history. If it is superseded and has no server left, the error is
    /// [`BindError::Superseded`], without a wait.
    pub fn follow(
        &self,
        successor: &Successor,
        config: &D::Config,
    ) -> impl Future<Output = Result<D::Handles, BindError>> + Send + 'static + use<D> {
        self.follow_as::<D>(successor, config)
    }

    /// Like [`Binding::follow`], for a successor with another schema, which has a declaration of
    /// its own.
    pub fn follow_as<N: Deployment>(
        &self,
        successor: &Successor,
        config: &N::Config,
    ) -> impl Future<Output = Result<N::Handles, BindError>> + Send + 'static + use<D, N> {
        let (inner, successor) = (Arc::clone(&self.inner), successor.clone());
        let plan = Plan::new::<N>(config);
        async move {
            inner.accept(successor, &plan)?;
            let history = &inner.observer.history;
            let options = BindOptions::default().allow_superseded(true);
            let node = inner.surface.node.clone();
            let bound = plan.bind::<N>(node, history.clone(), options).await;
            // A second record may have arrived during the search.
            inner.check_conflict()?;
            bound
        }
    }

    /// Like [`Binding::follow`], but does not wait for a server of the new deployment. Use it to
    /// pass over a version that has no server left, or in a task that waits for servers anyway.
    pub fn follow_now(
        &self,
        successor: &Successor,
        config: &D::Config,
    ) -> Result<D::Handles, BindError> {
        let plan = Plan::new::<D>(config);
        plan.check_operators()?;
        self.inner.accept(successor.clone(), &plan)?;
        let (node, history) = (self.inner.surface.node.clone(), &self.observer().history);
        let observer = Observer::new(&node.discovery, plan.fingerprint, history.clone());
        Ok(D::handles(Binding::start(node, observer, plan.items)))
    }
}

impl Inner {
    /// Checks that `successor` leads to `plan`, and adds it to the history.
    fn accept(&self, successor: Successor, plan: &Plan) -> Result<(), BindError> {
        let ours = &self.observer.fingerprint;
        successor.verify(ours)?;
        successor.leads_to(&plan.fingerprint)?;
        self.observer.refresh();
        let history = &self.observer.history;
        history.send_modify(|history| history.add(successor, Some(ours.id())));
        self.check_conflict()
    }

    fn check_conflict(&self) -> Result<(), BindError> {
        let history = self.observer.history.borrow();
        match history
            .after(&self.observer.fingerprint)
            .and_then(Step::conflict)
        {
            Some(successors) => Err(BindError::ConflictingSuccessors { successors }),
            None => Ok(()),
        }
    }
}

impl<D> Clone for Binding<D> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            service: PhantomData,
        }
    }
}

impl_debug! { [D] Binding<D>(.fingerprint()) }
