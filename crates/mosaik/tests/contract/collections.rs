//! Pins the public API of collections and every form of `collection!`.

#![allow(
    clippy::wildcard_imports,
    reason = "programs write it so, and it is what is tested"
)]

use {
    crate::support::{network_id, node},
    mosaik::{
        collections::{
            BoundedPriorityQueue, Cell, CollectionDef, CollectionFromDef, Error, Key, Map,
            MapReader, MapWriter, Once, OrderedKey, PriorityQueue, PriorityQueueReader, ReaderDef,
            Set, SetReader, SyncConfig, UnboundedPriorityQueue, Value, Vec, VecReader, VecWriter,
            Version, When, WriterDef,
        },
        groups::Index,
        primitives::encoding::EncodeError,
        *,
    },
    std::{future::Future, time::Duration},
};

const STOCK: StoreId = id!("contract.stock");

collection!(Prices = Map<String, u64>, "contract.prices");
collection!(pub(crate) Stock = Vec<u32>, STOCK,);
collection! {
    /// The macro preserves doc comments and other attributes.
    #[derive(Debug, Clone, Copy)]
    pub Members = Set<String>,
    "contract.members",
    require_ticket: Anyone,
    require_ticket: Anyone,
}
collection!(reader Limit = Cell<u32>, "contract.limit");
collection!(writer Genesis = Once<String>, "contract.genesis");
collection!(pub Jobs = PriorityQueue<u8, u64, String, 100>, "contract.jobs");
collection!(pub lower_case<T: Value> = Vec<T>, "contract.generic");
collection! {
    /// A definition with two type parameters that have different bounds.
    Two<K: Key, V: Value> = Map<K, V>, "contract.two",
}

const DEF: CollectionDef<Map<String, u64>> = CollectionDef::new(STOCK).with_config(|| {
    let sync = SyncConfig::default()
        .with_fetch_batch_size(100)
        .with_snapshot_ttl(Duration::from_secs(1))
        .with_snapshot_request_timeout(Duration::from_secs(2))
        .with_fetch_timeout(Duration::from_secs(3));
    CollectionConfig::default()
        .with_sync(sync)
        .require_ticket(Anyone)
});
const READER: ReaderDef<Map<String, u64>> = DEF.as_reader();
const WRITER: WriterDef<Map<String, u64>> = DEF.as_writer();

struct Anyone;

impl tickets::TicketValidator for Anyone {
    fn class(&self) -> tickets::TicketClass {
        id!("anyone")
    }

    fn signature(&self) -> UniqueId {
        id!("anyone")
    }

    fn validate(
        &self,
        _: &[u8],
        _: &discovery::PeerEntry,
    ) -> Result<tickets::Expiration, tickets::InvalidTicket> {
        Ok(tickets::Expiration::Never)
    }
}

/// Checks a write's future and output types at compile time.
fn write<T>(_: impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static) {}

fn maps(map: &Map<String, u64>, reader: &MapReader<String, u64>) {
    let key = || "a".to_owned();
    write::<()>(map.clear());
    write::<(String, u64)>(map.insert(key(), 1));
    write::<(String, Option<u64>, Option<u64>)>(map.compare_exchange(key(), None, Some(2)));
    write::<std::vec::Vec<(String, u64)>>(map.extend([(key(), 1)]));
    write::<String>(map.remove(&key()));
    write::<std::vec::Vec<String>>(map.remove_many([key()]));
    let _: (usize, bool, bool, Option<u64>) = (
        reader.len(),
        reader.is_empty(),
        reader.contains_key("a"),
        reader.get("a"),
    );
    let _: std::vec::Vec<(String, u64)> = reader.iter().collect();
    let _: (Option<String>, Option<u64>) = (reader.keys().next(), reader.values().next());
}

fn sets(set: &Set<String>, reader: &SetReader<String>) {
    let value = || "a".to_owned();
    write::<()>(set.clear());
    write::<String>(set.insert(value()));
    write::<std::vec::Vec<String>>(set.extend([value()]));
    write::<String>(set.remove(&value()));
    write::<std::vec::Vec<String>>(set.remove_many([value()]));
    let _: (usize, bool, bool) = (reader.len(), reader.contains("a"), reader.is_subset(set));
    let _: Option<String> = reader.iter().next();
}

fn vectors(list: &VecWriter<u32>, reader: &VecReader<u32>) {
    write::<()>(list.clear());
    write::<u32>(list.push_back(1));
    write::<u32>(list.push_front(1));
    write::<()>(list.swap(0, 1));
    write::<u32>(list.insert(0, 1));
    write::<std::vec::Vec<u32>>(list.extend([1]));
    write::<()>(list.pop_back());
    write::<()>(list.pop_front());
    write::<u64>(list.remove(0));
    write::<()>(list.truncate(1));
    let _: [Option<u32>; 5] = [
        reader.back(),
        reader.last(),
        reader.front(),
        reader.head(),
        reader.get(0),
    ];
    let _: (bool, Option<u64>, Option<u32>) = (
        reader.contains(&1),
        reader.index_of(&1),
        reader.iter().next(),
    );
}

fn queues(
    queue: &BoundedPriorityQueue<u8, String, u32, 7>,
    reader: &PriorityQueueReader<u8, String, u32, 7>,
) {
    let key = || "a".to_owned();
    write::<(u8, String, u32)>(queue.insert(1, key(), 2));
    write::<std::vec::Vec<(u8, String, u32)>>(queue.extend([(1, key(), 2)]));
    write::<String>(queue.update_priority(&key(), 1));
    write::<String>(queue.update_value(&key(), 1));
    write::<String>(queue.compare_exchange_value(&key(), 1, None));
    write::<()>(queue.clear());
    write::<String>(queue.remove(&key()));
    write::<std::vec::Vec<String>>(queue.remove_keys([key()]));
    write::<()>(queue.remove_range(..3));
    let _: (usize, bool, u64, bool) = (
        reader.len(),
        reader.is_empty(),
        reader.capacity(),
        reader.contains_key("a"),
    );
    let _: (Option<u32>, Option<u8>) = (reader.get("a"), reader.get_priority("a"));
    let _: [Option<(u8, String, u32)>; 5] = [
        reader.get_min(),
        reader.get_max(),
        reader.iter().next(),
        reader.iter_asc().next(),
        reader.iter_desc().next(),
    ];
    let _: [Option<u8>; 2] = [reader.max_priority(), reader.min_priority()];
}

#[tokio::test]
async fn collections_open_in_every_supported_way() {
    let node = node(network_id()).await;
    let (prices, read): (WriterOf<Prices>, ReaderOf<Prices>) =
        (Prices::writer(&node), Prices::reader(&node));
    maps(&prices, &read);
    let _: &When = prices.when();
    let version: Version = prices.version();
    let _: (&Index, String) = (&version, format!("{version} {version:?}"));
    assert_eq!(prices.group_id(), read.group_id());
    sets(&Members::writer(&node), &Members::reader(&node));
    vectors(&Stock::writer(&node), &Stock::reader(&node));
    queues(
        &BoundedPriorityQueue::new(&node, "queue"),
        &PriorityQueue::<u8, String, u32, 7>::reader(&node, "queue"),
    );
    let _ = UnboundedPriorityQueue::<u8, u8, u8>::new(&node, "queue");
    let limit = Limit::writer(&node);
    write::<u32>(limit.write(1));
    write::<u32>(limit.set(1));
    write::<(Option<u32>, Option<u32>)>(limit.compare_exchange(None, None));
    write::<()>(limit.clear());
    let _: (Option<u32>, Option<u32>, [bool; 3]) = (
        limit.read(),
        limit.get(),
        [limit.is_empty(), limit.is_none(), limit.is_some()],
    );
    let genesis = Genesis::writer(&node);
    write::<String>(genesis.write("a".to_owned()));
    let _: Option<String> = Genesis::reader(&node).read();
    let _ = (
        Jobs::reader(&node).capacity(),
        lower_case::<u8>::reader(&node).len(),
    );
    let _ = Two::<u8, String>::writer(&node).get(&1);

    let (reader, writer): (MapReader<String, u64>, MapWriter<String, u64>) =
        (READER.open(&node), WRITER.open(&node));
    assert_eq!(reader.group_id(), writer.group_id());
    assert_ne!(
        reader.group_id(),
        Map::<String, u64>::reader(&node, STOCK).group_id()
    );
    let same = [
        CollectionDef::from_reader(&READER),
        CollectionDef::from_writer(&WRITER),
    ];
    for def in same {
        assert_eq!(def.reader(&node).group_id(), def.writer(&node).group_id());
        assert_eq!(def.store_id, STOCK);
    }
    let _ = <Map<String, u64> as CollectionFromDef>::reader(&node, STOCK);
    drop(Prices::online_writer(&node));
    drop(Limit::online_reader(&node));
}

#[test]
fn common_types_implement_the_key_and_value_traits() {
    implements!(String: Value);
    implements!(f64: Value);
    implements!(std::vec::Vec<u8>: Key);
    implements!((u8, String): OrderedKey);
    implements!(Version: Copy + Ord + std::fmt::Display);
}

#[test]
fn error_messages_are_stable() {
    assert_eq!(Error::Offline(1).to_string(), "Offline");
    assert_eq!(Error::<u8>::NetworkDown.to_string(), "Network is down");
    let error = Error::Encoding(1, EncodeError::SerdeSerCustom);
    assert!(error.to_string().starts_with("Encoding: "));
}
