//! A replica of the service, in a process of its own and with default settings.
//!
//! A call deposits into an account and queues a job. A worker publishes each job that it finishes.

use {
    super::versions::{Version, new::New, old::Old},
    core::time::Duration,
    futures::SinkExt,
    mosaik::{
        Network,
        collections::{Map, PriorityQueue},
        discovery,
        iroh::EndpointAddr,
        network::Preset,
    },
    serde::{Deserialize, Serialize},
    std::path::PathBuf,
    testkit::seconds,
    tokio_util::sync::CancellationToken,
};

/// The environment variable that holds the replica's [`Settings`] as JSON.
pub(super) const SETTINGS: &str = "MOSAIK_TEST_REPLICA";
pub(super) const READY: &str = "the replica is ready";
pub(super) const ACCOUNTS: u64 = 8;
/// Answers take many packets, so that some are under way when a replica stops.
pub(super) const STATEMENT_BYTES: usize = 64 << 10;
const LEASE: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) network: String,
    pub(super) client: EndpointAddr,
    pub(super) data: PathBuf,
    pub(super) is_new: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Answer {
    pub(super) deposit: u64,
    pub(super) is_new: bool,
    pub(super) statement: String,
}

/// The replica's entry point. Does nothing when run as an ordinary test.
#[test]
fn replica() {
    let Ok(settings) = std::env::var(SETTINGS) else {
        return;
    };
    let settings: Settings = serde_json::from_str(&settings).expect("settings");
    let logging = tracing_subscriber::fmt().with_env_filter("mosaik=warn");
    logging.with_writer(std::io::stderr).init();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    if settings.is_new {
        runtime.block_on(serve::<New>(settings));
    } else {
        runtime.block_on(serve::<Old>(settings));
    }
}

async fn serve<V: Version>(settings: Settings) {
    let stop = CancellationToken::new();
    let signalled = stop.clone();
    tokio::spawn(async move {
        mosaik::shutdown_signal().await;
        signalled.cancel();
    });
    let builder = Network::builder(settings.network.as_str())
        .with_network_key(testkit::NETWORK_KEY)
        .with_preset(Preset::Local)
        .with_discovery(discovery::Config::builder().with_bootstrap(settings.client))
        .with_data_dir(settings.data);
    let network = Box::pin(builder.build()).await.expect("a node starts");
    let accounts = Map::<u64, V::Account>::writer(&network, "accounts");
    let jobs = PriorityQueue::<u8, u64, V::Job>::writer(&network, "jobs");
    accounts.when().online().await;
    jobs.when().online().await;

    let events = network.streams().producer::<V::Event>();
    let events = events.with_stream_id("events").disconnect_lagging(false);
    let mut events = events.build().expect("the only producer");
    // The new version queues jobs that the old workers cannot read, and leave to it.
    let queue = jobs.lossy();
    let deposit = move |deposit: u64, _| {
        let (accounts, jobs) = (accounts.clone(), queue.clone());
        async move {
            let change = |old: Option<_>| Some(V::deposit(old.unwrap_or_default()));
            let updated = accounts.update(deposit % ACCOUNTS, change).await;
            updated.map_err(|error| error.to_string())?;
            let queued = jobs.insert_if_absent(0, deposit, V::job(deposit)).await;
            queued.map_err(|error| error.to_string())?;
            Ok(Answer {
                deposit,
                is_new: V::IS_NEW,
                statement: "x".repeat(STATEMENT_BYTES),
            })
        }
    };
    let handler = network.functions().handler::<u64, Answer, String>();
    let handler = handler.with_function_id("deposit").serve(deposit);
    let handler = handler.expect("the only handler");
    eprintln!("{READY}");

    while let Some(job) = stop.run_until_cancelled(jobs.claim_next(LEASE)).await {
        let job = job.expect("a job is claimed");
        let sent = events.send(V::finished(*job.key(), job.value())).await;
        assert!(sent.is_ok(), "the event is accepted");
        assert!(job.done().await.is_ok(), "the job is finished");
    }
    assert_eq!(handler.drain(seconds(30)).await, 0, "calls were cut off");
    network.close().await;
}
