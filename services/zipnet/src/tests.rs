//! Bad input on the deployment's own functions, which the public API cannot send.

use {
    crate::{
        Config, DatumType, Role, ServerSettings, Untyped,
        service::{Order, Service},
    },
    futures::StreamExt,
    metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle},
    mosaik::{
        Digest, Network, SecretKey, deployments::Deployment, functions::CallError, network::Preset,
    },
    std::{collections::BTreeMap, sync::Arc},
    testkit::{TempDir, seconds},
    tokio::time::{sleep, timeout},
    zipnet_core::{
        Aggregate, ClientKeys, Envelope, Event, Freeze, Head, Record, RecordBody, Refusal,
        Signature, SigningKey, Status,
    },
};

async fn node() -> (Network, Untyped, SecretKey) {
    let builder = Network::builder(Digest::random()).with_preset(Preset::Isolated);
    let key = SecretKey::generate();
    let config = Config::new("test").with_keys(Role::Server, vec![*key.public().as_bytes()]);
    let datum = DatumType {
        message_type: Digest::zero(),
        message_size: 1,
    };
    (
        builder.build().await.unwrap(),
        Untyped::new(config, datum),
        key,
    )
}

fn is_counted(metrics: &PrometheusHandle, role: &str, refusal: &Refusal) -> bool {
    let labels = format!("role=\"{role}\",reason=\"{}\"", refusal.label());
    metrics.render().contains(&labels)
}

// The runtime has one thread, so a recorder for this thread sees all tasks.
#[tokio::test]
async fn servers_and_aggregators_count_what_they_refuse() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let ((network, deployment, key), directory) = (node().await, TempDir::new("zipnet"));
    let settings = ServerSettings::new(key, [1; 32], directory.file("data"));
    let server = deployment.serve(&network, settings).await.unwrap();
    let _aggregator = deployment.aggregate(&network, None).unwrap();
    timeout(seconds(60), server.ready()).await.unwrap();
    let handles = Service::bind(&network, &deployment).await.unwrap();
    let params = deployment.params().unwrap();
    let check = |answer: Result<(), CallError<Refusal>>, role, expected: Refusal| {
        assert!(
            matches!(&answer, Err(CallError::Application(why)) if *why == expected),
            "{answer:?}"
        );
        assert!(is_counted(&recorder.handle(), role, &expected));
    };

    let envelope = Envelope {
        deployment: params.deployment,
        round: 1,
        header: [0; 32],
        client: [0; 32],
        vector: vec![0; params.vector_bytes() + 1].into(),
        signature: Signature::default(),
    };
    check(
        handles.submit().call(envelope).await,
        "aggregator",
        Refusal::Malformed,
    );
    for (size, refusal) in [
        (0, Refusal::Malformed),
        (params.vector_bytes(), Refusal::OtherRound),
    ] {
        let aggregate = Aggregate {
            header: [0; 32],
            envelopes: vec![(0, [0; 32])],
            vector: vec![0; size].into(),
        };
        check(handles.fold().call(aggregate).await, "server", refusal);
    }
    let keys = ClientKeys {
        exchange: [0; 32],
        signing: [0; 32],
        receipts: [0; 32],
    };
    check(
        handles.register().call(keys).await.map(drop),
        "server",
        Refusal::WeakKey,
    );
    let order = Order::Freeze(Freeze::new(
        &params,
        &SigningKey::from_bytes(&[1; 32]),
        [0; 32],
    ));
    check(
        handles.manage().call(order).await.map(drop),
        "server",
        Refusal::BadSignature,
    );
    server.close().await;
    network.close().await;
}

#[tokio::test]
async fn a_reader_counts_a_forged_record_and_yields_nothing() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let (network, deployment, key) = node().await;
    let id = deployment.params().unwrap().deployment;
    let record = Arc::new(Record {
        body: RecordBody {
            deployment: id,
            round: 1,
            previous: Head { round: 0, hash: id },
            header: [0; 32],
            participants: 3,
            schedule: Vec::new(),
            messages: vec![(0, vec![1].into())],
            garbled: 0,
        },
        signatures: BTreeMap::from([(*key.public().as_bytes(), Signature::default())]),
    });
    deployment
        .prove(&network, Role::Server, Some(&key))
        .unwrap();
    let liar = Service::serve(&network, &deployment).unwrap();
    let feed = move |_, _| futures::stream::iter([Ok(Event::Record(Arc::clone(&record)))]);
    let _handler = liar.records().serve_stream(feed).unwrap();

    let mut reader = deployment.read_from(&network, 0).await.unwrap();
    let counted = async {
        while !is_counted(&recorder.handle(), "reader", &Refusal::BadSignature) {
            sleep(core::time::Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        message = reader.next() => panic!("the reader yielded {message:?}"),
        counted = timeout(seconds(60), counted) => counted.unwrap(),
    }
    network.close().await;
}

#[tokio::test]
async fn a_client_gives_up_a_start_that_no_record_backs() {
    let (network, deployment, key) = node().await;
    deployment
        .prove(&network, Role::Server, Some(&key))
        .unwrap();
    let liar = Service::serve(&network, &deployment).unwrap();
    let (asks, mut asked) = tokio::sync::watch::channel(None);
    let feed = move |from: Option<u64>, _| {
        asks.send_replace(from);
        let status = Status {
            head: Head {
                round: 4,
                hash: [0; 32],
            },
            roster: Vec::new(),
            clients: 0,
            registered: None,
            is_frozen: false,
        };
        futures::stream::iter([Ok(
            from.map_or(Event::Start(1000), |_| Event::Status(status))
        )])
    };
    let _handler = liar.rounds().serve_stream(feed).unwrap();
    let _submitter = deployment.submit(&network).await.unwrap();
    let corrected = asked.wait_for(|from| *from == Some(5));
    timeout(seconds(60), corrected).await.unwrap().unwrap();
    network.close().await;
}
