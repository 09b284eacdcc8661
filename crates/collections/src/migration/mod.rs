//! Moves a collection's content to a successor with other types or settings (ADR 33).
//!
//! `plan` decides each step from the replicated state of the two collections, `migrator` commits
//! it, and `entries` converts each kind's entries. `readers` decides whether the old content may
//! stay.

mod entries;
mod migrator;
mod plan;
mod readers;
#[cfg(test)]
mod simulation;

use {
    super::{
        CollectionConfig, Error, StoreId,
        replicated::{Opening, Replicated},
        site::Site,
    },
    core::any::{Any, type_name},
    entries::Entries,
    futures::future::BoxFuture,
    mosaik_peers::util::GroupId,
    std::sync::Arc,
};

pub(super) use {entries::Converter, migrator::run};

/// A collection whose content can be [migrated](CollectionConfig::migrating_from). Every kind
/// implements this.
#[expect(private_bounds, reason = "the bound seals the trait")]
pub trait Migratable: Entries<<Self as Migratable>::Entry> {
    /// What a conversion takes or returns: `(K, V)` for a map, `(P, K, V)` for a queue, `()` for
    /// locks, and otherwise the value.
    type Entry;
}

type Convert<A, B> =
    dyn Fn(A) -> Result<B, Box<dyn core::error::Error + Send + Sync>> + Send + Sync;

pub(super) struct Conversion<Old: Migratable, New: Migratable> {
    pub(super) old: CollectionConfig,
    pub(super) convert: Box<Convert<Old::Entry, New::Entry>>,
}

/// A [`Conversion`] without its types, or a migration between dynamic types.
pub(super) trait Migration: Send + Sync {
    /// Returns the ids of the old collection, and of those that it migrates from in turn.
    fn predecessors(&self, store: StoreId) -> Vec<GroupId>;

    /// Migrates into `new`, the `Replicated` that was opened with `opening`.
    fn run(
        self: Arc<Self>,
        site: Arc<Site>,
        opening: Opening,
        new: Box<dyn Any + Send>,
    ) -> BoxFuture<'static, Result<(), String>>;
}

impl<Old: Migratable, New: Migratable> Migration for Conversion<Old, New> {
    fn predecessors(&self, store: StoreId) -> Vec<GroupId> {
        let old = Old::blueprint(store, self.old.clone());
        let mut all = old.opening.predecessors();
        all.push(*old.group_config().group_id());
        all
    }

    fn run(
        self: Arc<Self>,
        site: Arc<Site>,
        opening: Opening,
        new: Box<dyn Any + Send>,
    ) -> BoxFuture<'static, Result<(), String>> {
        let expected = New::blueprint(opening.store, opening.config.clone());
        let new = new.downcast::<Replicated<New::State>>().ok();
        let new = new.filter(|new| {
            new.reader.description == expected.description
                && new.schema() == expected.schema.fingerprint
        });
        let Some(new) = new else {
            return Box::pin(core::future::ready(Err(format!(
                "it leads to a {}, which is not the handle's type",
                type_name::<New>()
            ))));
        };
        let old = Old::blueprint(opening.store, self.old.clone());
        let converter = Converter::<Old::State> {
            capacity: New::CAPACITY,
            schema: Some(Arc::new(new.reader.schema.clone())),
            place: None,
            convert: Box::new(move |access, place, item| {
                let subject = || place.subject(item.key());
                let entry = Old::read(access, place, item).map_err(|why| why.to_string())?;
                let entry = (self.convert)(entry)
                    .map_err(|why| format!("cannot convert {}: {why}", subject()))?;
                New::write(&entry)
                    .map_err(|why| format!("cannot store {}: {}", subject(), Error::from(why)))
            }),
        };
        Box::pin(run::<Old, New>(converter, site, opening, old, *new))
    }
}
