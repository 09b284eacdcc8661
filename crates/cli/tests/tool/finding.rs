//! Tests the tool's diagnostics for nodes that fail to discover each other.

use {
    crate::tool::Place,
    mosaik::{
        Network,
        discovery::{Config, ConfigBuilder},
        network::Preset,
        tickets::Jwt,
    },
    n0_mainline::Testnet,
    testkit::seconds,
};

/// Runs `mosaik doctor`, asserts its exit code, and returns its conclusion and its stdout.
async fn doctor(place: Place, args: Vec<String>, code: i32) -> (String, String) {
    let run = move || {
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let mut tool = place.run(&[&["doctor"][..], &args].concat());
        let status = tool.wait(seconds(60));
        let (lines, said) = (tool.lines(), tool.said());
        assert_eq!(status.code(), Some(code), "{lines:#?} {said:#?}");
        let last = if code == 0 { lines.last() } else { said.last() };
        (last.expect("a conclusion").clone(), lines.join("\n"))
    };
    tokio::task::spawn_blocking(run).await.expect("it ends")
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// Starts an isolated node in the network `weather`, and returns it with its `id@address`.
async fn program(discovery: ConfigBuilder) -> (Network, String) {
    let builder = Network::builder("weather")
        .with_preset(Preset::Isolated)
        .with_network_key(testkit::NETWORK_KEY);
    let network = builder.with_discovery(discovery).build().await;
    let network = network.expect("a network");
    let addr = network.local().addr();
    let address = addr.ip_addrs().next().expect("an address");
    let peer = format!("{}@{address}", network.local().id());
    (network, peer)
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_reports_mismatched_network_names() {
    let place = Place::new();
    let beacon = place.run(&["beacon", "-n", "living room"]);
    beacon.wait_lines(1);
    let shared = place.file("run");
    let at = |place: &Place| {
        // Share the beacon's runtime directory, through which local processes discover each other.
        std::fs::remove_dir(place.file("run")).expect("it is empty");
        std::os::unix::fs::symlink(&shared, place.file("run")).expect("a link");
    };
    let [right, wrong] = [Place::new(), Place::new()];
    at(&right);
    at(&wrong);
    let args = ["--preset", "local", "-n", "living room"].map(str::to_owned);
    let (last, steps) = doctor(right, args.to_vec(), 0).await;
    assert_eq!(last, "reached: 1 node", "{steps}");
    assert!(steps.contains("1 node of this network"), "{steps}");
    let args = ["--preset", "local", "--wait", "1", "-n", "Living-Room"].map(str::to_owned);
    let (last, steps) = doctor(wrong, args.to_vec(), 1).await;
    for name in ["\"living room\"", "\"Living-Room\""] {
        assert!(last.contains(name), "{last}\n{steps}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_explains_why_a_peer_is_unreachable() {
    let (open, open_peer) = program(Config::builder()).await;
    let jwt = Jwt::with_key(mosaik::tickets::Hs256::new([7; 32]));
    let (closed, closed_peer) = program(Config::builder().require_ticket(jwt)).await;
    let (gone, gone_peer) = program(Config::builder()).await;
    gone.close().await;
    for (name, peer, code, expected) in [
        ("weather", &open_peer, 0, "reached: 1 node"),
        (
            "climate",
            &open_peer,
            1,
            "it is in a network with another name",
        ),
        (
            "weather",
            &closed_peer,
            1,
            "does not accept this node's tickets",
        ),
        ("weather", &gone_peer, 1, "was not reached: no connection"),
    ] {
        let args = format!("--wait 12 --preset isolated -n {name} --peer {peer}");
        let (last, steps) = doctor(Place::keyed(), words(&args), code).await;
        assert!(last.contains(expected), "{last}\n{steps}");
    }
    open.close().await;
    closed.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_resolves_a_peer_id_through_other_peers() {
    let (known, address) = program(Config::builder()).await;
    let config = Config::builder().with_bootstrap(known.local().addr());
    let (wanted, _) = program(config).await;
    let id = wanted.local().id();
    let args = |peers: &str| words(&format!("--wait 12 --preset isolated -n weather {peers}"));
    let both = args(&format!("--peer {id} --peer {address}"));
    let (last, steps) = doctor(Place::keyed(), both, 0).await;
    assert_eq!(last, "reached: 2 nodes", "{steps}");
    let (last, steps) = doctor(Place::keyed(), args(&format!("--peer {id}")), 1).await;
    assert!(last.contains("no address is known for"), "{last}\n{steps}");
    known.close().await;
    wanted.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_published_in_a_dht_are_listed_and_reached() {
    let dht = Testnet::new(20).await.expect("a DHT on loopback");
    let node = &dht.bootstrap[0];
    let (network, _) = program(Config::builder().with_private_dht([node])).await;
    let id = network.local().id().to_string();
    let published = network.discovery().dht();
    while published.borrow().published_at.is_none() {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    let args = format!("--preset isolated -n weather --private-dht {node}");
    let (last, steps) = doctor(Place::keyed(), words(&format!("--wait 30 {args}")), 0).await;
    assert_eq!(last, "reached: 1 node", "{steps}");
    assert!(steps.contains("1 node found"), "{steps}");
    let list = |options: &str| {
        let args = words(&format!("dht {args} --timeout 30 {options}"));
        tokio::task::spawn_blocking(move || {
            let args: Vec<&str> = args.iter().map(String::as_str).collect();
            let mut tool = Place::keyed().run(&args);
            tool.succeed(seconds(60));
            tool.lines()
        })
    };
    let lines = list("").await.expect("it ends");
    let is_up = |line: &&String| line.starts_with(&id) && line.contains("  up ");
    assert_eq!(lines.iter().filter(is_up).count(), 1, "{lines:#?}");
    let lines = list("--json --check-status=false").await.expect("it ends");
    let is_listed = |line: &&String| line.contains(&id) && !line.contains("answers");
    assert_eq!(lines.iter().filter(is_listed).count(), 1, "{lines:#?}");
    network.close().await;
}
