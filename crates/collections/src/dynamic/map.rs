//! [`DynamicMap`]: a map whose types are known only at run time.

use {
    super::{
        CollectionType, Kind,
        codec::Codec,
        dynamic_handle,
        edits::{Edits, MapChange, Writer, map_writes},
        replacing::may_erase,
    },
    crate::{
        Changes, CollectionConfig, Displaced, Error, StoreId, Unreadable, Version,
        replicated::{Replicated, Role},
        state::{Item, Keyed, KeyedOperation, MapKind},
    },
    core::time::Duration,
    mosaik_node::Network,
    mosaik_peers::dynamic::Value,
    std::sync::Arc,
};

type Shared = Replicated<Keyed<MapKind>>;

/// A writer of any [`Map`](crate::Map), with keys and values as [`Value`]s.
///
/// A key or value that does not fit the map's types fails with [`Error::Invalid`], which names the
/// field, and nothing is written. Unlike those of a `Map`, writes are submitted only when polled.
/// See [the module](super) for an example.
///
/// If one node opens a map both ways, open the `Map` first. Its lookups otherwise scan all entries.
#[derive(Clone)]
pub struct DynamicMap {
    shared: Shared,
    codec: Arc<Codec>,
}

dynamic_handle!(DynamicMap);

impl DynamicMap {
    /// Opens the map of the type `of`. It votes unless `config` is
    /// [`without_vote`](CollectionConfig::without_vote). Fails if `of` is no map.
    pub fn open(
        network: &Network,
        store_id: impl Into<StoreId>,
        of: &CollectionType,
        config: CollectionConfig,
    ) -> Result<Self, Error<()>> {
        let blueprint = of.blueprint(Kind::Map, store_id.into(), config, Keyed::new)?;
        Ok(Self {
            shared: blueprint.open(network, Role::Writer),
            codec: Arc::new(Codec::new(of)),
        })
    }

    fn item(&self, key: &[u8]) -> Option<Item> {
        self.shared.store.read().state.table.get(key).cloned()
    }

    fn entry(&self, item: &Item) -> Result<(Value, Value), Unreadable> {
        self.codec.decode_entry(&self.shared, item)
    }

    /// Returns the value of `key` on this replica. For a linearizable read, await
    /// [`refreshed`](Self::refreshed) first.
    pub fn get(&self, key: &Value) -> Result<Option<Value>, Error<()>> {
        let key = self.codec.encode_key(&self.shared, key)?;
        self.codec
            .decode_value(&self.shared, self.item(&key).as_ref())
    }

    /// Iterates over a snapshot of the entries, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = Result<(Value, Value), Unreadable>> {
        let items = self.shared.store.frozen().table.into_items();
        items.map(|item| self.entry(&item))
    }

    /// Iterates over a snapshot of the keys, in no particular order.
    pub fn keys(&self) -> impl Iterator<Item = Result<Value, Unreadable>> {
        let items = self.shared.store.frozen().table.into_items();
        items.map(|item| self.codec.decode_key(item.key()))
    }

    /// Returns a stream of the current content followed by every change.
    pub fn changes(&self) -> Changes<(Value, Value)> {
        let map = self.clone();
        Changes::of_all(self.shared.clone(), None, move |_, _, item| map.entry(item))
    }

    /// Returns the writes that were discarded as conflicts when diverged copies of the map merged.
    pub fn displaced(&self) -> Vec<Displaced<(Value, Value)>> {
        self.shared.displaced(|_, _, item| self.entry(item))
    }

    map_writes!();
}

impl Edits for DynamicMap {
    type Handle = Shared;

    fn handle(&self, writer: Writer) -> Shared {
        self.shared.with(writer)
    }

    fn access(&self) -> &Writer {
        &self.shared
    }

    fn codec(&self) -> &Codec {
        &self.codec
    }

    async fn refresh(&self) -> Result<(), Error<()>> {
        self.refreshed().await.map(drop)
    }

    fn stored(&self, key: &[u8]) -> impl Future<Output = Result<Option<Item>, Error<()>>> {
        core::future::ready(Ok(self.item(key)))
    }

    fn check_replaced(
        &self,
        writer: Writer,
        keys: &[&[u8]],
    ) -> impl Future<Output = Result<Shared, Error<()>>> {
        let keys = if may_erase(&self.shared) { keys } else { &[] };
        let stored = keys.iter().filter_map(|key| self.item(key));
        let checked = self.codec.check_replaceable(&self.shared, stored);
        core::future::ready(checked.map(|()| self.handle(writer)))
    }

    async fn commit(
        &self,
        writer: Shared,
        operation: KeyedOperation<'_>,
    ) -> Result<Version, Error<()>> {
        writer.submit((), Ok(operation)).await
    }

    async fn commit_and_get(
        &self,
        writer: Writer,
        operation: KeyedOperation<'_>,
    ) -> Result<(Version, Option<Item>), Error<()>> {
        let (_, epoch) = self.shared.store.watch();
        let version = self.commit(self.handle(writer), operation).await?;
        Ok((
            version,
            self.shared.store.written_at(version.as_u64(), epoch),
        ))
    }
}
