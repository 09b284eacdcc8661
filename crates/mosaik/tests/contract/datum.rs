//! Tests `Datum` with custom encodings, and with serde types that differ between the two sides.

use {
    crate::support::{groups::together, network_id, node, node_knowing, until, within},
    futures::{FutureExt, SinkExt, StreamExt},
    mosaik::{
        Consistency, Criteria, StreamId, UniqueId,
        groups::{ApplyContext, CommandError, LogReplaySync, StateMachine},
        primitives::{Bytes, Datum, encoding},
        streams::{StreamDef, consumer::ConsumerEvent, producer},
    },
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    serde_json::{Value, json},
    std::{fmt, string::FromUtf8Error},
};

/// A price in cents that is encoded as text and does not implement the serde traits.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Price(u32);

#[derive(Debug)]
struct Worthless;

impl fmt::Display for Worthless {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("worthless")
    }
}

impl std::error::Error for Worthless {}

#[derive(Debug)]
enum NoPrice {
    Text(FromUtf8Error),
    Number,
}

impl fmt::Display for NoPrice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(error) => error.fmt(f),
            Self::Number => f.write_str("not a number of cents"),
        }
    }
}

impl std::error::Error for NoPrice {}

impl Datum for Price {
    type EncodeError = Worthless;
    type DecodeError = NoPrice;

    fn encode(&self) -> Result<Bytes, Worthless> {
        match self.0 {
            0 => Err(Worthless),
            cents => Ok(Bytes::from(format!("{cents} cents"))),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, NoPrice> {
        let text = String::from_utf8(bytes.to_vec()).map_err(NoPrice::Text)?;
        let cents = text.strip_suffix(" cents").and_then(|n| n.parse().ok());
        cents.map(Self).ok_or(NoPrice::Number)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_custom_encoded_datum_travels_through_a_stream() {
    let id = network_id();
    let a = node(id).await;
    let b = node_knowing(id, &a).await;
    let mut prices = a.streams().produce::<Price>();
    let mut consumer = b.streams().consume::<Price>();
    let derived: StreamId = Price::derived_stream_id();
    assert_eq!(
        (prices.stream_id(), consumer.stream_id()),
        (&derived, &derived)
    );
    for cents in 1..=100 {
        within("sent", prices.send(Price(cents))).await.unwrap();
    }
    for cents in 1..=100 {
        assert_eq!(
            within("received", consumer.recv()).await,
            Some(Price(cents))
        );
    }
    // The statistics count the bytes of the custom encoding.
    let written: usize = (1..=100u32).map(|n| format!("{n} cents").len()).sum();
    assert_eq!(consumer.stats().bytes(), written);

    let error = within("refused", prices.send(Price(0))).await.unwrap_err();
    assert_eq!(error.to_string(), "Datum serialization error");
    let producer::Error::Encoding(Price(0), error) = error else {
        panic!("the item comes back: {error:?}");
    };
    assert_eq!(error, encoding::EncodeError::SerdeSerCustom);
    within("sent", prices.send(Price(7))).await.unwrap();
    assert_eq!(within("received", consumer.recv()).await, Some(Price(7)));
    b.close().await;
    a.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn field_criteria_never_match_a_custom_encoding() {
    const PRICES: StreamDef<Price> = StreamDef::with_stream_id(mosaik::id!("contract.prices"));
    let id = network_id();
    let a = node(id).await;
    let b = node_knowing(id, &a).await;
    let mut prices = a.streams().producer_of(PRICES).build().unwrap();
    let wanting = |criteria| {
        b.streams()
            .consumer_of(PRICES)
            .with_criteria(criteria)
            .build()
    };
    let field = || Criteria::field("").gt(50);
    let (mut tested, mut negated) = (wanting(field()), wanting(!field()));
    let mut sampled = wanting(Criteria::default().one_in(2));
    until("all are subscribed", || prices.consumers().count() == 3).await;
    for cents in 1..=9 {
        within("sent", prices.send(Price(cents))).await.unwrap();
    }
    for cents in [1, 3, 5, 7, 9] {
        assert_eq!(within("received", sampled.recv()).await, Some(Price(cents)));
    }
    // End the stream, to check that the consumers that filter by a field received nothing.
    a.close().await;
    until("all have ended", || {
        [&tested, &negated]
            .iter()
            .all(|consumer| consumer.producers().next().is_none())
    })
    .await;
    assert!(tested.try_recv().is_err() && negated.try_recv().is_err());
    assert!(Criteria::default().matches(&Price(1)));
    assert!(!field().matches(&Price(100)) && !(!field()).matches(&Price(100)));
    b.close().await;
}

/// A state machine that tracks the highest price. All its messages use a custom encoding.
struct Highest(Price);

impl StateMachine for Highest {
    type Command = Price;
    type Query = Price;
    type QueryResult = Price;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("contract.highest")
    }

    fn apply(&mut self, Price(cents): Price, _: &dyn ApplyContext) {
        self.0.0 = self.0.0.max(cents);
    }

    fn query(&self, Price(at_least): Price) -> Price {
        Price(self.0.0.max(at_least))
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_custom_encoded_datum_works_as_a_command() {
    let id = network_id();
    let a = node(id).await;
    let b = node_knowing(id, &a).await;
    let groups = [&a, &b].map(|node| {
        node.groups()
            .with_key("prices")
            .with_state_machine(Highest(Price(1)))
            .with_consensus_config(together(2))
            .join()
    });
    for group in &groups {
        within("online", group.when().online()).await;
    }
    // One member is a follower, so its command and query cross the network.
    for (cents, group) in (5..).zip(&groups) {
        within("executed", group.execute(Price(cents)))
            .await
            .unwrap();
    }
    for group in &groups {
        let asked = group.query(Price(2), Consistency::Strong);
        assert_eq!(*within("answered", asked).await.unwrap(), Price(6));
    }
    let refused = within("refused", groups[0].execute(Price(0))).await;
    let Err(CommandError::Encoding(back, _)) = refused else {
        panic!("it cannot be encoded: {refused:?}");
    };
    assert_eq!(back, [Price(0)]);
    b.close().await;
    a.close().await;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Reading {
    celsius: f64,
    site: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Later {
    site: String,
    #[serde(default)]
    humidity: f64,
    celsius: f64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Temp { celsius: f64 },
    Door { open: bool },
}

/// Sends `items` as type `P`, and returns them as received by a consumer of type `C`.
async fn sent<P, C>(items: &[P]) -> Vec<C>
where
    P: Serialize + DeserializeOwned + Clone + Send + 'static,
    C: Serialize + DeserializeOwned + Send + 'static,
{
    let id = network_id();
    let a = node(id).await;
    let b = node_knowing(id, &a).await;
    let producer = a.streams().producer::<P>().with_stream_id("readings");
    let mut producer = producer.build().unwrap();
    let consumer = b.streams().consumer::<C>().with_stream_id("readings");
    let mut consumer = consumer.build();
    let mut received = Vec::new();
    for item in items {
        within("sent", producer.send(item.clone())).await.unwrap();
        received.extend(within("received", consumer.recv()).await);
    }
    b.close().await;
    a.close().await;
    received
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn serde_types_round_trip_across_type_versions() {
    let tagged = [Tagged::Temp { celsius: 1.5 }, Tagged::Door { open: true }];
    assert_eq!(sent::<_, Tagged>(&tagged).await, tagged);
    let readings = [None, Some("mild".to_owned())].map(|note| Reading {
        celsius: 20.5,
        site: "oslo".into(),
        note,
    });
    assert_eq!(sent::<_, Reading>(&readings).await, readings);
    let later = Later {
        site: "oslo".into(),
        humidity: 0.0,
        celsius: 20.5,
    };
    assert_eq!(sent::<_, Later>(&readings).await, [later.clone(), later]);
    let values = [
        json!({"celsius": 20.5, "site": "oslo"}),
        json!({"celsius": 20.5, "site": "oslo", "note": "mild"}),
    ];
    assert_eq!(sent::<_, Value>(&readings).await, values);
    assert_eq!(sent::<_, Reading>(&values).await, readings);
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mismatched_consumer_gets_the_difference_and_stays_offline() {
    #[derive(Serialize, Deserialize)]
    struct Other {
        celsius: u32,
        place: String,
    }
    let id = network_id();
    let a = node(id).await;
    let b = node_knowing(id, &a).await;
    let producer = a.streams().producer::<Reading>().with_stream_id("readings");
    let mut producer = producer.build().unwrap();
    let other = b.streams().consumer::<Other>().with_stream_id("readings");
    let other = other.build();
    let mut events = other.events();
    let Some(ConsumerEvent::Refused { reason, .. }) = within("told", events.next()).await else {
        panic!("its type is another");
    };
    let why = String::from_utf8_lossy(&reason.reason);
    assert_eq!(
        why,
        "field \"celsius\": the producer sends f64, the consumer reads u32; \
         field \"place\" is missing: the producer does not send it"
    );
    assert!(!other.is_online() && !producer.is_online());
    // The mismatch is reported once despite retries, and does not affect compatible consumers.
    let mut same = b
        .streams()
        .consumer::<Reading>()
        .with_stream_id("readings")
        .build();
    let item = Reading {
        celsius: 1.0,
        site: "rome".into(),
        note: None,
    };
    within("sent", producer.send(item.clone())).await.unwrap();
    assert_eq!(within("received", same.recv()).await, Some(item));
    assert!(events.next().now_or_never().is_none());
    b.close().await;
    a.close().await;
}
