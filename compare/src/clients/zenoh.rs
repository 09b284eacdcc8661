//! Zenoh in peer mode, without a router or scouting.
//!
//! Publishers block instead of dropping items. A call is a pair of express publications, as in
//! Zenoh's own latency benchmark, not a query.

use {
    super::eventually,
    crate::{
        job::{Job, Measured, READY, Result, Role},
        method::{self, Meter},
    },
    serde_json::json,
    std::{fs, future::pending, net::IpAddr, path::Path, sync::Arc, time::Duration},
    zenoh::{Config, Session, Wait, bytes::ZBytes, pubsub::Publisher, qos::CongestionControl},
};

const CERTIFICATE: &str = "certificate.pem";
const KEY: &str = "key.pem";

/// Writes a self-signed certificate for the listener at `address`, which the other end trusts.
pub(crate) fn write_certificate(directory: &Path, address: IpAddr) -> Result<()> {
    let certified = rcgen::generate_simple_self_signed([address.to_string()])?;
    fs::write(directory.join(CERTIFICATE), certified.cert.pem())?;
    fs::write(directory.join(KEY), certified.signing_key.serialize_pem())?;
    Ok(())
}

pub(super) async fn run(job: &Job, transport: &str) -> Result<Measured> {
    let session = open(job, transport).await?;
    match job.role {
        Role::Publish => publish(&session, job).await,
        Role::Subscribe => subscribe(&session, job).await,
        Role::Serve => serve(&session, job).await,
        Role::Call => call(&session, job).await,
        Role::Write { .. } | Role::Keep | Role::Client(_) | Role::Topic(_) | Role::LargeTopic => {
            Err("Zenoh has no replicated writes".into())
        }
    }
}

async fn open(job: &Job, transport: &str) -> Result<Session> {
    let endpoint = |address| format!("{transport}/{address}");
    let connect: Vec<_> = job.peers.iter().map(endpoint).collect();
    let listen = Vec::from_iter(connect.is_empty().then(|| endpoint(&job.bind)));
    let mut config = json!({
        "mode": "peer",
        "scouting": { "multicast": { "enabled": false }, "gossip": { "enabled": false } },
        "listen": { "endpoints": listen },
        "connect": { "endpoints": connect },
    });
    if transport != "tcp" {
        config["transport"]["link"]["tls"] = json!({
            "root_ca_certificate": job.directory.join(CERTIFICATE),
            "listen_certificate": job.directory.join(CERTIFICATE),
            "listen_private_key": job.directory.join(KEY),
        });
    }
    zenoh::open(Config::from_json5(&config.to_string())?).await
}

async fn publisher(
    session: &Session,
    key: &'static str,
    express: bool,
) -> Result<Publisher<'static>> {
    let publisher = session.declare_publisher(key).express(express);
    publisher.congestion_control(CongestionControl::Block).await
}

async fn subscribed(publisher: &Publisher<'_>) {
    eventually(async || {
        let is_matching = publisher.matching_status().await?.matching();
        Ok(is_matching.then_some(()).ok_or("there is no subscriber")?)
    })
    .await;
}

async fn publish(session: &Session, job: &Job) -> Result<Measured> {
    let publisher = publisher(session, "items", false).await?;
    let items: Vec<_> = method::items(job).into_iter().map(ZBytes::from).collect();
    println!("{READY}");
    subscribed(&publisher).await;
    loop {
        for item in &items {
            publisher.put(item.clone()).wait()?;
        }
    }
}

async fn subscribe(session: &Session, job: &Job) -> Result<Measured> {
    let meter = Arc::new(Meter::default());
    let counting = Arc::clone(&meter);
    let subscriber = session.declare_subscriber("items").callback(move |sample| {
        // An item may arrive in pieces. Join them only if the number itself is split.
        match sample.payload().slices().next() {
            Some(first) if first.len() >= size_of::<u64>() => counting.received(first),
            _ => counting.received(&sample.payload().to_bytes()),
        }
    });
    let _subscriber = subscriber.await?;
    meter.rate(job).await?.lossless()
}

async fn serve(session: &Session, job: &Job) -> Result<Measured> {
    let answers = publisher(session, "answers", true).await?;
    let answer = ZBytes::from(method::payload(job.answer_bytes));
    let requests = session.declare_subscriber("requests").callback(move |_| {
        if let Err(error) = answers.put(answer.clone()).wait() {
            eprintln!("{error}");
        }
    });
    let _requests = requests.await?;
    println!("{READY}");
    pending().await
}

async fn call(session: &Session, job: &Job) -> Result<Measured> {
    let answers = session.declare_subscriber("answers").await?;
    let requests = publisher(session, "requests", true).await?;
    subscribed(&requests).await;
    // The server drops answers until it has learned of our subscription, which we cannot observe.
    tokio::time::sleep(Duration::from_millis(200)).await;
    let request = ZBytes::from(method::payload(job.bytes));
    method::calls(job, async || {
        requests.put(request.clone()).await?;
        answers.recv_async().await?;
        Ok(())
    })
    .await
}
