//! Decodes the entries of a queue.

use {
    super::{ContentAccess, try_key, unreadable::Place},
    crate::{
        Key, Unreadable, Value,
        error::WriteRejection,
        state::{Item, Queued, State},
    },
    parking_lot::Mutex,
    std::collections::HashMap,
};

/// Returns an entry without its priority, in the form that a map stores.
pub(crate) fn without_priority(item: &Item) -> Option<Item> {
    Some(Item::new(
        item.schema(),
        item.key(),
        Queued::of(item)?.value,
    ))
}

impl<S: State> ContentAccess<S> {
    pub(crate) fn job<P: Key, K: Key, V: Value>(
        &self,
        item: &Item,
    ) -> Result<(P, K, V), Unreadable> {
        let unreadable = |why| self.unreadable(Place::key::<K>(), item, why);
        let priority = self.priority::<P, K>(item)?;
        let value = self.decode(item.schema(), self.queued::<K>(item)?.value);
        Ok((priority, try_key(item.key())?, value.map_err(unreadable)?))
    }

    fn queued<'a, K: Key>(&self, item: &'a Item) -> Result<Queued<'a>, Unreadable> {
        Queued::of(item)
            .ok_or_else(|| self.unreadable(Place::key::<K>(), item, "it is malformed".to_owned()))
    }

    pub(crate) fn priority<P: Key, K: Key>(&self, item: &Item) -> Result<P, Unreadable> {
        P::decode(self.queued::<K>(item)?.priority).map_err(|why| {
            let why = format!("its priority cannot be decoded: {why}");
            self.unreadable(Place::key::<K>(), item, why)
        })
    }

    /// Fails if replacing a job would erase what this program cannot read.
    pub(crate) fn check_replaceable_job<P: Key, K: Key, V: Value>(
        &self,
        item: &Item,
    ) -> Result<(), WriteRejection> {
        self.priority::<P, K>(item)
            .map_err(WriteRejection::Unreadable)?;
        without_priority(item).map_or(Ok(()), |item| {
            self.check_replaceable::<V>(Place::key::<K>(), &item)
        })
    }
}

/// The entries that a handle has failed to decode, by key. Each is tried only once.
#[derive(Default)]
pub(crate) struct Skipped(pub(crate) Mutex<HashMap<Box<[u8]>, Item>>);
