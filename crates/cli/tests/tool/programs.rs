//! Tests that the tool interoperates with programs that use the library.

use {
    crate::tool::Place,
    mosaik::{
        Datum, Network, StreamId,
        futures::{SinkExt, StreamExt},
        network::Preset,
    },
    serde::{Deserialize, Serialize},
    std::process::Stdio,
    testkit::{Process, seconds},
    tokio::time::timeout,
};

const NETWORK: &str = "programs";

#[derive(Clone, Serialize, Deserialize)]
struct Reading {
    site: String,
    celsius: f32,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

pub(crate) async fn program() -> (Network, [String; 5]) {
    let builder = Network::builder(NETWORK)
        .with_preset(Preset::Isolated)
        .with_network_key(testkit::NETWORK_KEY);
    let network = builder.build().await.expect("a network");
    let addr = network.local().addr();
    let address = addr.ip_addrs().next().expect("an address");
    let join = ["-n", NETWORK, "--preset", "isolated"].map(str::to_owned);
    let [n, name, preset, isolated] = join;
    let peer = format!("--peer={}@{address}", network.local().id());
    (network, [n, name, preset, isolated, peer])
}

/// Publishes `items` and returns the lines that `mosaik sub` prints.
async fn shown<D: Datum>(items: Vec<D>, options: &[&str]) -> Vec<String> {
    let place = Place::keyed();
    let (network, join) = program().await;
    let stream = StreamId::from("items");
    let producer = network.streams().producer::<D>().with_stream_id(stream);
    let mut producer = producer.build().expect("a producer");
    let join: Vec<&str> = join.iter().map(String::as_str).collect();
    let args = [&["sub", "items", "--until-end"][..], &join, options].concat();
    let mut subscriber = place.run(&args);
    let sending = async {
        for item in items {
            assert!(producer.send(item).await.is_ok(), "the producer is open");
        }
        producer.finish().await.expect("everything arrives");
    };
    let sent = timeout(seconds(30), sending).await;
    assert!(sent.is_ok(), "{:#?}", subscriber.said());
    let subscriber = tokio::task::spawn_blocking(move || {
        subscriber.succeed(seconds(30));
        subscriber
    });
    let subscriber = subscriber.await.expect("it ends well");
    network.close().await;
    subscriber.lines()
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_shows_streams_of_programs_as_text_and_json() {
    let reading = |note: Option<&str>| Reading {
        site: "Zürich".to_owned(),
        celsius: 21.5,
        note: note.map(str::to_owned),
    };
    assert_eq!(
        shown(vec![reading(None), reading(Some("\u{9b}2J"))], &[]).await,
        [
            r#"{"site":"Zürich","celsius":21.5}"#,
            r#"{"site":"Zürich","celsius":21.5,"note":"\u009b2J"}"#,
        ]
    );
    let texts = vec!["plain \"text\"".to_owned(), String::new()];
    assert_eq!(shown(texts.clone(), &[]).await, texts);
    assert_eq!(
        shown(texts, &["--json"]).await,
        ["\"plain \\\"text\\\"\"", "\"\""]
    );
    assert_eq!(shown(vec![21.5f64, -0.25], &[]).await, ["21.5", "-0.25"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_reads_published_lines_as_texts_or_bytes() {
    let place = Place::keyed();
    let (network, join) = program().await;
    let stream = StreamId::from("lines");
    let streams = network.streams();
    let texts = streams.consumer::<String>().with_stream_id(stream).build();
    let bytes = streams
        .consumer::<bytes::Bytes>()
        .with_stream_id(stream)
        .build();
    let join: Vec<&str> = join.iter().map(String::as_str).collect();
    let mut command = place.command(&[&["pub", "lines"], &join[..]].concat());
    let mut publisher = Process::start(command.stdin(Stdio::piped()));
    assert!(publisher.write("größe\r\n\n21.5"));
    publisher.close_input();
    let expected = ["größe", "", "21.5"];
    let limit = seconds(30);
    let read = async {
        tokio::join!(
            texts.take(3).collect::<Vec<_>>(),
            bytes.take(3).collect::<Vec<_>>()
        )
    };
    let (texts, bytes) = timeout(limit, read).await.expect("three lines");
    assert_eq!(texts, expected);
    assert_eq!(bytes, expected);
    let ended = tokio::task::spawn_blocking(move || publisher.succeed(seconds(30)));
    ended.await.expect("it ends well");
    network.close().await;
}
