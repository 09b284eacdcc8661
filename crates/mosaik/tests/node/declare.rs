//! Tests the declaration macros against the real library.

use {
    crate::support::{network_id, node, two_nodes, within},
    futures::SinkExt,
    mosaik::{StreamConsumer, StreamProducer, Tag, UniqueId, id, stream, unique_id},
    std::time::Duration,
};

const RAW: UniqueId = id!("0202020202020202020202020202020202020202020202020202020202020202");
const HASHED: UniqueId = unique_id!("declared.by.const");

stream!(
    /// A stream with an explicit id.
    pub Literal = u64,
    "declared.literal"
);
stream!(ByConst = u64, HASHED, disconnect_lagging: false, buffer_size: 16, resume_window: std::time::Duration::MAX);
stream!(Derived = (u8, String));
stream!(Generic<T: serde::Serialize + serde::de::DeserializeOwned + Send + 'static> = Vec<T>, "declared.generic");
stream!(
    Narrow = u64,
    "declared.narrow",
    consumer require: |peer| peer.tags().contains(&Tag::from("reader")),
    producer online_when: |conditions| conditions.minimum_of(1),
    max_consumers: 4,
);
stream!(producer OnlyProducer = u64, "declared.one-sided");
stream!(consumer OnlyConsumer = u64, "declared.one-sided");

#[test]
fn ids_are_computed_at_compile_time() {
    assert_eq!(RAW, UniqueId::from_bytes([2; 32]));
    assert_eq!(HASHED, UniqueId::from("declared.by.const"));
}

#[tokio::test]
async fn a_declaration_opens_streams_by_its_id() {
    let network = node(network_id()).await;
    assert_eq!(
        *Literal::producer(&network).stream_id(),
        UniqueId::from("declared.literal")
    );
    assert_eq!(
        *Literal::consumer(&network).stream_id(),
        UniqueId::from("declared.literal")
    );
    assert_eq!(*ByConst::consumer(&network).stream_id(), HASHED);
    assert_eq!(ByConst::producer(&network).config().buffer_size, 16);
    let window = ByConst::producer(&network).config().resume_window;
    assert_eq!(window, std::time::Duration::MAX);
    let derived = network.streams().consume::<(u8, String)>();
    assert_ne!(Derived::consumer(&network).stream_id(), derived.stream_id());
    let generic = Generic::<u8>::producer(&network);
    assert_eq!(*generic.stream_id(), UniqueId::from("declared.generic"));
    network.close().await;
}

#[tokio::test]
async fn opening_a_producer_twice_hands_out_the_existing_one() {
    let network = node(network_id()).await;
    let first = ByConst::producer(&network);
    let second = ByConst::producer(&network);
    assert_eq!(first.stream_id(), second.stream_id());
    assert_eq!(second.config().buffer_size, 16);
    network.close().await;
}

#[tokio::test]
async fn one_sided_declarations_connect() {
    let (a, b) = two_nodes().await;
    let consumer = tokio::spawn({
        let online = OnlyConsumer::online_consumer(&b);
        async move { within("the consumer is online", online).await }
    });
    let mut producer = within("the producer is online", OnlyProducer::online_producer(&a)).await;
    let mut consumer = consumer.await.unwrap();
    producer.send(7).await.unwrap();
    assert_eq!(within("the item", consumer.recv()).await, Some(7));
    b.close().await;
    a.close().await;
}

#[tokio::test]
async fn the_producer_enforces_consumer_requirements() {
    let (a, b) = two_nodes().await;
    let mut producer = Narrow::producer(&a);
    // `Open` is the same stream as `Narrow`, declared without the tag requirement. The consumer
    // therefore checks nothing, and any refusal must come from the producer.
    stream!(consumer Open = u64, "declared.narrow");
    let mut consumer = Open::consumer(&b);
    // A second stream proves that the nodes are connected.
    let (other, _consumer) = (Literal::producer(&a), Literal::consumer(&b));
    within("the nodes have met", other.when().online()).await;
    let admitted = tokio::time::timeout(Duration::from_millis(300), producer.when().online());
    assert!(
        admitted.await.is_err(),
        "a consumer without the tag was admitted"
    );
    b.discovery().add_tags("reader");
    within("the tagged consumer is admitted", producer.when().online()).await;
    producer.send(7).await.unwrap();
    assert_eq!(within("the item", consumer.recv()).await, Some(7));
    b.close().await;
    a.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_without_ids_differ_by_name_and_a_waiting_end_names_the_others() {
    mod elsewhere {
        mosaik::stream!(pub Celsius = f64);
    }
    stream!(Celsius = f64);
    stream!(Pascals = f64);
    stream!(Sensor<const N: usize> = f64);
    stream!(ByType = f64, <f64 as mosaik::Datum>::derived_stream_id());

    let (here, there) = crate::support::two_nodes().await;
    for (consumer, text) in [
        (Celsius::consumer(&here), "f64 as Celsius"),
        (elsewhere::Celsius::consumer(&here), "f64 as Celsius"),
        (Sensor::<1>::consumer(&here), "f64 as Sensor<1>"),
        (ByType::consumer(&here), "f64"),
        (here.streams().consume::<f64>(), "f64"),
    ] {
        assert_eq!(
            *consumer.stream_id(),
            UniqueId::hash(text.as_bytes()),
            "{text}"
        );
    }
    let (_consumer, producer) = (Celsius::consumer(&here), Pascals::producer(&there));
    for (node, other) in [(&here, "`f64 as Pascals`"), (&there, "`f64 as Celsius`")] {
        let hint = format!("streams of the same type with other ids: {other}");
        let is_named = || {
            node.inspect()
                .waits
                .iter()
                .any(|wait| wait.detail.contains(&hint))
        };
        crate::support::until(&hint, is_named).await;
    }
    assert!(!producer.is_online());
}
