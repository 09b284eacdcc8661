//! `mosaik-bench keys`: what a network key costs, beside a network that is open.

use {
    crate::{child::Child, end::job::Result, measure::median_of, nodes},
    iroh::EndpointAddr,
    mosaik::{
        Bytes, Network, SecretKey, discovery,
        functions::Caller,
        futures::{SinkExt, future::try_join_all},
        network::NetworkBuilder,
        primitives::Limits,
    },
    std::{
        env, fs,
        future::pending,
        time::{Duration, Instant},
    },
    testkit::{LinkSettings, LongLink, NETWORK_KEY, without_key},
    tokio::time::sleep,
};

const TIMEOUT: Duration = Duration::from_mins(2);
/// So long that the processors' work hardly changes the number of round trips.
const LONG: Duration = Duration::from_millis(500);
const SHORT: Duration = Duration::from_millis(10);
/// Lets the handshakes of a new node end before bytes are counted.
const SETTLE: Duration = Duration::from_secs(3);
const CONNECTIONS: usize = 5;
const CALLS: u32 = 500;
const ITEMS: u32 = 50_000;
const ITEM: Bytes = Bytes::from_static(&[7; 256]);
const NODES: usize = 48;
const CROWD_ABOVE: usize = 16;

/// What the process at one end of the link does.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum End {
    Serve,
    Connect,
    Transfer,
}

pub(crate) fn run(end: Option<End>) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let figures = match end {
        None => return runtime.block_on(compare()),
        Some(End::Serve) => return runtime.block_on(serve()),
        Some(End::Connect) => runtime.block_on(connect())?,
        Some(End::Transfer) => runtime.block_on(transfer())?,
    };
    println!("{}", serde_json::to_string(&figures)?);
    Ok(())
}

/// Seconds until a new node has the catalog and an answer, or bytes for a call and for an item.
type Figures = [f64; 2];

async fn compare() -> Result<()> {
    let round_trips = 1.0 / LONG.as_secs_f64();
    let connecting = ["until a new node has the catalog", "until its first answer"];
    for (task, round_trip, unit, scale, names) in [
        ("connect", LONG, "round trips", round_trips, connecting),
        (
            "connect",
            Duration::ZERO,
            "ms without delay",
            1e3,
            connecting,
        ),
        (
            "transfer",
            SHORT,
            "bytes",
            1.0,
            ["for a call", "for an item"],
        ),
    ] {
        let open = measure(task, round_trip, false)?;
        let keyed = measure(task, round_trip, true)?;
        for ((name, open), keyed) in names.into_iter().zip(open).zip(keyed) {
            print(&format!("{unit} {name}"), open * scale, keyed * scale);
        }
    }
    let open = entries(NetworkBuilder::open).await?;
    let keyed = entries(|node| node.with_network_key(NETWORK_KEY)).await?;
    print(&format!("entries for each of {NODES} nodes"), open, keyed);
    Ok(())
}

fn print(what: &str, open: f64, keyed: f64) {
    println!(
        "{what}: {open:.2} open, {keyed:.2} with a key, ratio {:.3}",
        keyed / open
    );
}

/// Runs a server at one end of a link, and `task` at the other.
fn measure(task: &str, round_trip: Duration, has_key: bool) -> Result<Figures> {
    let link = LongLink::new(LinkSettings {
        round_trip,
        ..LinkSettings::default()
    })?;
    let directory = tempfile::tempdir()?;
    let start = |end: usize, word: &str| -> Result<Child> {
        let mut command = link.enter(end);
        command.arg(env::current_exe()?).args(["keys", word]);
        // The ends stand for two machines, which share no runtime directory.
        command.env("MOSAIK_RUNTIME_DIR", directory.path().join(word));
        if !has_key {
            without_key(&mut command).env("MOSAIK_OPEN", "1");
        }
        Ok(Child::start(&mut command))
    };
    let server = start(0, "serve")?;
    server.line(TIMEOUT)?;
    Ok(serde_json::from_str(&start(1, task)?.line(TIMEOUT)?)?)
}

fn server() -> (SecretKey, EndpointAddr, core::net::SocketAddr) {
    let (key, socket) = (
        SecretKey::from_bytes(&[1; 32]),
        (LongLink::address(0), 7_000).into(),
    );
    let address = EndpointAddr::new(key.public()).with_ip_addr(socket);
    (key, address, socket)
}

async fn serve() -> Result<()> {
    let (key, _, socket) = server();
    let builder = nodes::builder(None).with_secret_key(key);
    let network = builder.with_addresses([socket]).build().await?;
    let handler = network.functions().handler();
    let _handler = handler.serve(|request: Bytes, _| async { Ok::<_, ()>(request) })?;
    let producer = network
        .streams()
        .producer::<Bytes>()
        .disconnect_lagging(false);
    let mut producer = producer.build().map_err(|error| error.to_string())?;
    println!("ready");
    for _ in 0..ITEMS {
        producer.send(ITEM).await?;
    }
    pending().await
}

async fn client() -> Result<(Network, Caller<Bytes, Bytes>)> {
    let builder = nodes::builder(None).with_addresses([(LongLink::address(1), 0).into()]);
    let network = builder.build().await?;
    let caller = network.functions().caller().build();
    Ok((network, caller))
}

async fn connect() -> Result<Figures> {
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..CONNECTIONS {
        let ((network, caller), started) = (client().await?, Instant::now());
        network.discovery().sync_with(server().1).await?;
        times[0].push(started.elapsed().as_secs_f64());
        caller
            .call(ITEM)
            .await
            .map_err(|error| format!("{error:?}"))?;
        times[1].push(started.elapsed().as_secs_f64());
        network.close().await;
    }
    Ok(times.map(|mut times| median_of(&mut times)))
}

async fn transfer() -> Result<Figures> {
    let (network, caller) = client().await?;
    network.discovery().sync_with(server().1).await?;
    sleep(SETTLE).await;
    let before = link_bytes()?;
    for _ in 0..CALLS {
        caller
            .call(ITEM)
            .await
            .map_err(|error| format!("{error:?}"))?;
    }
    let between = link_bytes()?;
    let mut consumer = network.streams().consume::<Bytes>();
    for _ in 0..ITEMS {
        consumer.recv().await.ok_or("the stream has ended")?;
    }
    Ok([
        (between - before) / f64::from(CALLS),
        (link_bytes()? - between) / f64::from(ITEMS),
    ])
}

/// Returns the bytes that have crossed this end's link in both directions, with their IP headers.
fn link_bytes() -> Result<f64> {
    let table = fs::read_to_string("/proc/self/net/dev")?;
    let rows = table.lines().filter_map(|line| line.split_once(':'));
    rows.filter(|(device, _)| device.trim() != "lo")
        .flat_map(|(_, counts)| counts.split_whitespace().step_by(8))
        .map(|bytes| Ok(bytes.parse::<f64>()?))
        .sum()
}

/// Returns the mean size of the catalogs in a network of teams of four that is too large for full catalogs.
async fn entries(admit: impl Fn(NetworkBuilder) -> NetworkBuilder) -> Result<f64> {
    let node = |number: usize, first: Option<&Network>| {
        let mut limits = Limits::DEFAULT;
        limits.crowd_above = CROWD_ABOVE;
        let tagged = discovery::Config::builder().with_tags(&*format!("team {}", number / 4));
        let discovery = tagged.with_bootstrap(first.map(|first| first.local().addr()));
        let builder = nodes::builder(None)
            .with_limits(limits)
            .with_discovery(discovery);
        admit(builder).build()
    };
    let first = node(0, None).await?;
    let mut nodes = try_join_all((1..NODES).map(|number| node(number, Some(&first)))).await?;
    nodes.push(first);
    sleep(10 * SETTLE).await;
    let sizes = nodes
        .iter()
        .map(|node| node.discovery().catalog().peers_count());
    let mean = sizes.sum::<usize>() as f64 / NODES as f64;
    mosaik::futures::future::join_all(nodes.into_iter().map(Network::close)).await;
    Ok(mean)
}
