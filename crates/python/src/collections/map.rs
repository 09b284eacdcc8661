//! [`Map`], and its listings and watches.

use {
    super::finding::{Settings, Wanted, in_any_form, migration::Migration},
    crate::{
        codec::{Codec, Data},
        exclusive::Exclusive,
        failure::{Kind, Result},
        job::Token,
        node::Node,
        operation::{Operation, Seconds},
        runtime::{Owned, started},
    },
    futures::{FutureExt, StreamExt, stream::BoxStream},
    mosaik::{
        collections::{
            Change, Update,
            dynamic::{CollectionType, DynamicMapClient, MapChange},
        },
        dynamic::Value,
    },
    pyo3::prelude::*,
    std::{collections::HashSet, sync::Arc},
};

#[pyclass(frozen)]
pub(crate) struct Map {
    node: Node,
    client: Arc<Owned<DynamicMapClient>>,
}

impl Map {
    fn of(node: &Node, client: DynamicMapClient) -> Self {
        Self {
            node: node.clone(),
            client: Arc::new(Owned::new(client)),
        }
    }
}

#[pymethods]
impl Map {
    #[staticmethod]
    fn open(
        node: &Node,
        key: &Codec,
        value: &Codec,
        settings: Settings,
        migration: Option<PyRef<'_, Migration>>,
    ) -> Result<Operation> {
        let source = migration.as_deref().map(Migration::source);
        let (wanted, owner) = (
            Wanted::keyed(key, value, CollectionType::map)?,
            node.clone(),
        );
        Ok(node.ask(started(async move {
            let (node, client, (_, key_form)) = wanted.connect(&owner, &settings, source).await?;
            Ok((Self::of(&node, client), key_form))
        })?))
    }

    fn fenced(&self, token: &Token) -> Result<Self> {
        self.node
            .with(|_| Ok(Self::of(&self.node, self.client.fenced(token.0))))
    }

    fn lossy(&self) -> Result<Self> {
        self.node
            .with(|_| Ok(Self::of(&self.node, self.client.lossy())))
    }

    fn with_write_id(&self, id: &[u8]) -> Result<Self> {
        self.node
            .with(|_| Ok(Self::of(&self.node, self.client.with_write_id(id))))
    }

    fn get(&self, key: Data) -> Operation {
        let map = Arc::clone(&self.client);
        self.node
            .ask(async move { Ok(map.get(&key.0).await?.map(Data)) })
    }

    fn contains(&self, key: Data) -> Operation {
        let map = Arc::clone(&self.client);
        self.node
            .ask(async move { Ok(map.contains_key(&key.0).await?) })
    }

    fn contains_each(&self, keys: Vec<Data>) -> Operation {
        let map = Arc::clone(&self.client);
        let found = super::keys::contains_each(keys, move |key| {
            let map = Arc::clone(&map);
            async move { map.contains_key(&key).await }
        });
        self.node.ask(found)
    }

    fn size(&self) -> Operation {
        let map = Arc::clone(&self.client);
        self.node.ask(async move { Ok(map.len().await?) })
    }

    fn insert(&self, entries: Vec<(Data, Data)>, ttl: Option<Seconds>) -> Operation {
        let (map, ttl) = (Arc::clone(&self.client), ttl.map(|it| it.0));
        let entries: Vec<_> = entries
            .into_iter()
            .map(|(key, value)| (key.0, value.0))
            .collect();
        self.node.write(async move {
            match &entries[..] {
                [(key, value)] => in_any_form(|| map.insert(key, value, ttl)).await?,
                all => in_any_form(|| map.extend(all, ttl)).await?,
            };
            Ok(())
        })
    }

    fn remove(&self, key: Data) -> Operation {
        let map = Arc::clone(&self.client);
        self.node.write(async move {
            let keys = [key.0];
            Ok(in_any_form(|| map.remove(&keys)).await?.applied())
        })
    }

    fn add(&self, key: Data, delta: Data, ttl: Option<Seconds>) -> Operation {
        let map = Arc::clone(&self.client);
        self.node
            .write(async move { Ok(Data(map.add(&key.0, &delta.0, ttl.map(|it| it.0)).await?)) })
    }

    /// The result tells whether the value was `expected`, and otherwise what it was.
    fn exchange(
        &self,
        key: Data,
        expected: Option<Data>,
        new: Data,
        ttl: Option<Seconds>,
    ) -> Operation {
        let map = Arc::clone(&self.client);
        self.node.write(async move {
            let outcome = map
                .compare_exchange(
                    &key.0,
                    expected.as_ref().map(|it| &it.0),
                    Some(&new.0),
                    ttl.map(|it| it.0),
                )
                .await?;
            Ok((outcome.is_ok(), outcome.err().flatten().map(Data)))
        })
    }

    /// A change without a value is a removal.
    fn transact(
        &self,
        expected: Vec<Entry>,
        changes: Vec<(Data, Option<Data>, Option<Seconds>)>,
    ) -> Operation {
        let map = Arc::clone(&self.client);
        let expected = expected
            .into_iter()
            .map(|(key, value)| (key.0, value.map(|it| it.0)));
        let changes = changes.into_iter().map(|(key, value, ttl)| match value {
            Some(value) => MapChange::Insert(key.0, value.0, ttl.map(|it| it.0)),
            None => MapChange::Remove(key.0),
        });
        let (expected, changes): (Vec<_>, Vec<_>) = (expected.collect(), changes.collect());
        self.node
            .write(async move { Ok(in_any_form(|| map.transact(&expected, &changes)).await?) })
    }

    fn clear(&self) -> Operation {
        let map = Arc::clone(&self.client);
        self.node
            .write(async move { Ok(in_any_form(|| map.clear()).await.map(drop)?) })
    }

    fn entries(&self, prefix: &str) -> Result<Entries> {
        let _runtime = self.node.enter()?;
        let batches = self
            .client
            .entries(prefix)
            .map(|entry| Ok((false, vec![present(entry?)])));
        Exclusive::new(&self.node, "listing", batches.boxed()).map(Entries)
    }

    fn changes(&self, prefix: &str) -> Result<Entries> {
        let _runtime = self.node.enter()?;
        let batches = self.client.changes(prefix).map(|update| batch(update?));
        Exclusive::new(&self.node, "watch", batches.boxed()).map(Entries)
    }
}

/// A key, and its value unless it was removed.
type Entry = (Data, Option<Data>);
/// Entries, and whether they replace all earlier ones.
type Batch = (bool, Vec<Entry>);

fn present((key, value): (Value, Value)) -> Entry {
    (Data(key), Some(Data(value)))
}

fn batch(update: Update<(Value, Value)>) -> Result<Batch> {
    let changes = match update {
        Update::Content { entries, .. } => {
            return Ok((true, entries.into_iter().map(present).collect()));
        }
        Update::Changed { changes, .. } => changes,
        other => {
            return Err(Kind::Unavailable.of(format_args!("the watch is interrupted: {other:?}")));
        }
    };
    let (mut is_whole, mut entries) = (false, Vec::new());
    for change in changes {
        match change {
            Change::Added(entry) | Change::Replaced { after: entry, .. } => {
                entries.push(present(entry));
            }
            Change::Removed((key, _)) | Change::Expired((key, _)) => {
                entries.push((Data(key), None));
            }
            Change::Cleared => (is_whole, entries) = (true, Vec::new()),
            other => return Err(Kind::Unreadable.of(format_args!("unknown change: {other:?}"))),
        }
    }
    // Python gets insertions and removals apart, so only the last change of each key may remain.
    let mut seen = HashSet::new();
    entries.reverse();
    entries.retain(|(key, _)| seen.insert(key.0.to_json()));
    entries.reverse();
    Ok((is_whole, entries))
}

#[pyclass(frozen)]
pub(crate) struct Entries(Exclusive<BoxStream<'static, Result<Batch>>>);

#[pymethods]
impl Entries {
    fn next(&self) -> Operation {
        self.0.node.read(
            "a change",
            self.0.turn(|it| it.next().map(Option::transpose).boxed()),
        )
    }

    fn close(&self) -> Result<()> {
        self.0.close()
    }
}
