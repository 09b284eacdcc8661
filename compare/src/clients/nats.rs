//! Core NATS for streams and calls, and JetStream for durable writes. Neither is encrypted.
//!
//! Core NATS does not promise delivery: a subscriber that falls behind loses items or its connection.

use {
    super::eventually,
    crate::{
        job::{Job, Measured, READY, Result, Role, TopicTask},
        method::{self, Meter},
    },
    async_nats::{
        Client, ConnectOptions, Event, Subject,
        jetstream::{self, consumer::pull, stream},
    },
    bytes::Bytes,
    futures::{StreamExt, TryStreamExt},
    std::{
        net::SocketAddr,
        sync::Arc,
        time::{Duration, Instant},
    },
};

const START: Subject = Subject::from_static("start");
const ITEMS: Subject = Subject::from_static("items");
const TOPIC: Subject = Subject::from_static("keys.all");
/// Longer than a server caches a block that nobody reads.
const CACHE_EXPIRY: Duration = Duration::from_secs(12);
const CALLS: Subject = Subject::from_static("calls");

pub(super) async fn run(job: &Job) -> Result<Measured> {
    let server = *job.peers.first().ok_or("--peer must name a server")?;
    match job.role {
        Role::Publish => publish(&connect(server).await, job).await,
        Role::Subscribe => subscribe(server, job).await,
        Role::Serve => serve(&connect(server).await, job).await,
        Role::Call => call(&connect(server).await, job).await,
        Role::Topic(task) => topic(connect(server).await, job, task).await,
        Role::LargeTopic | Role::Keep | Role::Client(_) => {
            Err("NATS is not measured in this role".into())
        }
        Role::Write { at_leader } => write(connect(server).await, job, at_leader).await,
    }
}

async fn connect(server: SocketAddr) -> Client {
    eventually(async || Ok(async_nats::connect(server.to_string()).await?)).await
}

async fn publish(client: &Client, job: &Job) -> Result<Measured> {
    let items = method::items(job);
    let mut start = client.subscribe(START).await?;
    client.flush().await?;
    println!("{READY}");
    let request = start.next().await.and_then(|request| request.reply);
    let reply = request.ok_or("no subscriber asked to start")?;
    client.publish(reply, Bytes::new()).await?;
    loop {
        for item in &items {
            client.publish(ITEMS, item.clone()).await?;
        }
    }
}

async fn subscribe(server: SocketAddr, job: &Job) -> Result<Measured> {
    let meter = Arc::new(Meter::default());
    let watching = Arc::clone(&meter);
    // A gap shows only when the next item arrives, which may be after the measurement.
    let options = ConnectOptions::new().event_callback(move |event| {
        if matches!(event, Event::Disconnected | Event::SlowConsumer(_)) {
            watching.lost();
        }
        async {}
    });
    let client = options.connect(server.to_string()).await?;
    let mut items = client.subscribe(ITEMS).await?;
    eventually(async || Ok(client.request(START, Bytes::new()).await?)).await;
    let receive = async {
        while let Some(item) = items.next().await {
            meter.received(&item.payload);
        }
    };
    meter.rate_of(job, receive).await
}

async fn serve(client: &Client, job: &Job) -> Result<Measured> {
    let answer = method::payload(job.answer_bytes);
    let mut requests = client.subscribe(CALLS).await?;
    client.flush().await?;
    println!("{READY}");
    while let Some(reply) = requests.next().await.and_then(|request| request.reply) {
        client.publish(reply, answer.clone()).await?;
    }
    Err("the requests ended".into())
}

async fn call(client: &Client, job: &Job) -> Result<Measured> {
    let request = method::payload(job.bytes);
    let call = async || {
        client.request(CALLS, request.clone()).await?;
        Ok(())
    };
    eventually(&call).await;
    method::calls(job, call).await
}

/// Appends to a stream, with the key in the subject.
async fn write(client: Client, job: &Job, at_leader: bool) -> Result<Measured> {
    with_stream(client, job, at_leader, async |context| {
        append(context, job, |_, key| format!("keys.{key}").into()).await
    })
    .await
}

async fn append(
    context: jetstream::Context,
    job: &Job,
    subject: fn(usize, String) -> Subject,
) -> Result<Measured> {
    method::writes(job, move |stream, key, value| {
        let context = context.clone();
        async move {
            context.publish(subject(stream, key), value).await?.await?;
            Ok(())
        }
    })
    .await
}

fn numbered(stream: usize) -> Subject {
    format!("topic.{stream}").into()
}

/// Creates a stream with three replicas, and publishes one item.
async fn create(context: &jetstream::Context, number: usize) -> Result<()> {
    let config = stream::Config {
        name: format!("topic-{number}"),
        subjects: vec![numbered(number).into_string()],
        num_replicas: 3,
        ..stream::Config::default()
    };
    context.create_stream(config).await?;
    context
        .publish(numbered(number), method::payload(8))
        .await?
        .await?;
    Ok(())
}

async fn topic(client: Client, job: &Job, task: TopicTask) -> Result<Measured> {
    with_stream(client, job, true, async |context| {
        let (stream, value, items) = (
            context.get_stream("compare").await?,
            method::payload(job.bytes),
            task.items(),
        );
        for _ in 0..items / method::FILL_BATCH {
            let mut sent = Vec::new();
            for _ in 0..method::FILL_BATCH {
                sent.push(context.publish(TOPIC, value.clone()).await?);
            }
            for acknowledgement in sent {
                acknowledgement.await?;
            }
        }
        match task {
            TopicTask::Publish => {
                for number in 1..job.objects {
                    eventually(async || create(&context, number).await).await;
                }
                let subject = |stream, _| if stream == 0 { TOPIC } else { numbered(stream) };
                append(context, job, subject).await
            }
            TopicTask::BesideFlood => Err("only mosaik's topics share a log".into()),
            TopicTask::Create => {
                // The cluster refuses some of many concurrent creations.
                for number in 0..job.objects {
                    eventually(async || create(&context, number).await).await;
                }
                method::creations(job, async |number| create(&context, number).await).await
            }
            TopicTask::Replay => {
                tokio::time::sleep(CACHE_EXPIRY).await;
                let started = Instant::now();
                let mut messages = stream
                    .create_consumer(pull::OrderedConfig::default())
                    .await?
                    .messages()
                    .await?;
                for _ in 0..items {
                    messages.try_next().await?.ok_or("an item is missing")?;
                }
                Ok(Measured::new(
                    items as f64 / started.elapsed().as_secs_f64(),
                ))
            }
            TopicTask::Work { at_once } => {
                let group = stream
                    .create_consumer(pull::Config {
                        durable_name: Some("workers".into()),
                        ..pull::Config::default()
                    })
                    .await?;
                let mut workers = Vec::new();
                for _ in 0..method::WORKERS {
                    let messages = group
                        .stream()
                        .max_messages_per_batch(at_once)
                        .messages()
                        .await?;
                    workers.push(
                        messages
                            .err_into()
                            .map_ok(|message| async move { message.double_ack().await }),
                    );
                }
                method::work(workers, items, at_once).await
            }
        }
    })
    .await
}

/// Measures a stream with three replicas in files, through its leader or a follower.
async fn with_stream(
    client: Client,
    job: &Job,
    at_leader: bool,
    measure: impl AsyncFnOnce(jetstream::Context) -> Result<Measured>,
) -> Result<Measured> {
    let mut setup = jetstream::new(client);
    // The cluster does not answer requests that arrive before it has a leader.
    setup.set_timeout(Duration::from_millis(500));
    let config = stream::Config {
        name: "compare".into(),
        subjects: vec!["keys.*".into()],
        storage: stream::StorageType::File,
        num_replicas: 3,
        ..stream::Config::default()
    };
    let stream = eventually(async || Ok(setup.create_stream(config.clone()).await?)).await;
    let find_leader = async || {
        let cluster = stream.get_info().await?.cluster;
        let cluster = cluster.ok_or("the stream is not replicated")?;
        if cluster
            .replicas
            .iter()
            .filter(|replica| !replica.offline)
            .count()
            < 2
        {
            return Err("a replica is missing".into());
        }
        Ok(cluster.leader.ok_or("there is no leader")?.parse::<u16>()?)
    };
    let leader = eventually(&find_leader).await;
    let mut servers = job.peers.iter();
    let server = servers.find(|server| (server.port() == leader) == at_leader);
    let context = jetstream::new(connect(*server.ok_or("no server has that role")?).await);
    // A follower refuses writes until it has learned where the stream is.
    eventually(async || Ok(context.publish(TOPIC, Bytes::new()).await?.await?)).await;
    let measured = measure(context).await?;
    if eventually(&find_leader).await != leader {
        return Err("the leader changed during the measurement".into());
    }
    Ok(measured)
}
