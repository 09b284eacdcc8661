//! [`Serving`]: advertises a deployment and its instance's successor records.

use {
    super::{
        advert::{self, Advert},
        binding::{Binding, Plan},
        canonical::hash,
        error::{ServeError, SuccessorError},
        fingerprint::DeploymentId,
        successor::Successor,
        surface::Node,
    },
    mosaik_peers::discovery::Held,
    mosaik_primitives::UniqueId,
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
};

/// Maximum number of records that one server advertises. It keeps those of the latest epochs.
const MAX_RECORDS: usize = 16;

/// The part of a generated server type that is the same for every service.
#[doc(hidden)]
pub struct Serving<D> {
    binding: Binding<D>,
    published: Arc<Published>,
}

struct Published {
    _advert: Held,
    records: Mutex<BTreeMap<(u32, DeploymentId), Held>>,
}

#[doc(hidden)]
impl<D> Serving<D> {
    pub(super) fn start(node: Node, plan: Plan) -> Result<Self, ServeError> {
        if node.discovery.tasks().is_cancelled() {
            return Err(ServeError::Closed);
        }
        plan.check_operators()?;
        let ticket = Advert::of(&plan.fingerprint).to_ticket()?;
        let advert = Held::ticket(&node.discovery, ticket);
        // Counted after adding, so that concurrent calls cannot exceed the limit together.
        if node.discovery.me().tickets_of(advert::CLASS).count() > advert::MAX_ADVERTS {
            return Err(ServeError::TooManyDeployments);
        }
        let published = Published {
            _advert: advert,
            records: Mutex::default(),
        };
        Ok(Self {
            binding: plan.attach(node),
            published: Arc::new(published),
        })
    }

    pub const fn binding(&self) -> &Binding<D> {
        &self.binding
    }

    pub fn id(&self, label: &str) -> UniqueId {
        hash("internal", &(self.binding.fingerprint().id(), label))
    }

    pub fn advertise_successor(&self, successor: Successor) -> Result<(), SuccessorError> {
        let (observer, ours) = (self.binding.observer(), self.binding.fingerprint());
        if successor.from() == ours.id() {
            successor.verify(ours)?;
        } else if successor.to() == ours.id() {
            successor.leads_to(ours)?;
        } else {
            successor.verify_signature(ours)?;
        }
        let mut records = self.published.records.lock();
        observer.refresh();
        let history = observer.history.borrow();
        let known = history.step_of(&successor);
        if known.is_some_and(|step| step.record.contradicts(&successor)) {
            return Err(SuccessorError::Conflict);
        }
        drop(history);
        let held = Held::ticket(&observer.discovery, successor.to_ticket());
        records.insert((successor.epoch(), successor.from()), held);
        if records.len() > MAX_RECORDS {
            records.pop_first();
        }
        let own = Some(ours.id());
        (observer.history).send_modify(|history| history.add(successor, own));
        Ok(())
    }
}

impl<D> Clone for Serving<D> {
    fn clone(&self) -> Self {
        Self {
            binding: self.binding.clone(),
            published: Arc::clone(&self.published),
        }
    }
}
