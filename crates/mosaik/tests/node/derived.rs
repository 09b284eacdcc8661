//! Tests derived networks: who finds whom, who is kept out, and restarts.

use {
    crate::support::{
        data_dirs,
        groups::{formed, sum},
        isolated, network_id, nodes, start_node, succeeds,
        tickets::Clerks,
        until, within,
    },
    futures::future::join_all,
    mosaik::{
        Digest, Network,
        network::{DeriveError, DerivedBuilder, Error, Preset, RelayMode, control},
    },
    std::{net::SocketAddr, time::Instant},
    testkit::{Process, piped, seconds, test_command},
};

const SECRET: [u8; 32] = [0xab; 32];

async fn start(builder: DerivedBuilder) -> Network {
    succeeds("a derived network", builder.build()).await
}

fn private(parent: &Network) -> DerivedBuilder {
    parent.derive("inner").with_secret(SECRET)
}

async fn refusal(builder: DerivedBuilder) -> DeriveError {
    match builder.build().await {
        Err(Error::Derive(error)) => error,
        other => panic!("{other:?}"),
    }
}

/// Waits until all members have the current entries of each other.
async fn meet(members: &[&Network]) {
    let knows = |one: &Network, other: &Network| {
        let catalog = one.discovery().catalog();
        let entry = catalog.get(&other.local().id());
        entry.is_some_and(|entry| entry.address() == other.discovery().me().address())
    };
    let knows_all = |one: &&Network| members.iter().all(|other| knows(one, other));
    until("the members meet", || members.iter().all(knows_all)).await;
}

fn peers(node: &Network) -> usize {
    node.discovery().catalog().peers_count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_members_meet_through_the_parent_and_outlive_it() {
    let mut parents = nodes(network_id(), 3).await;
    let first = start(private(&parents[0])).await;
    let begun = Instant::now();
    // The same secret as a text file would hold it.
    let text = format!("\u{feff}{}\r\n", "AB".repeat(32));
    let second = start(parents[1].derive("inner").with_secret(text)).await;
    meet(&[&first, &second]).await;
    assert!(begun.elapsed() < seconds(2), "{:?}", begun.elapsed());
    assert_ne!(first.network_id(), parents[0].network_id());
    assert!(parents.iter().all(|parent| peers(parent) <= 2));

    let late = private(&parents[0]);
    parents.remove(0).close().await;
    assert_eq!(refusal(late).await, DeriveError::ParentClosed);
    let third = start(private(&parents[1])).await;
    meet(&[&first, &second, &third]).await;
    let handler = first.functions().handler::<u8, u8, ()>();
    let _handler = handler.serve(|n, _| async move { Ok(n) }).unwrap();
    let caller = third.functions().caller::<u8, u8, ()>().build();
    assert_eq!(succeeds("an answer", caller.call(1)).await, 1);
    join_all([first, second, third].map(Network::close)).await;
    let me = parents[0].discovery().me();
    assert!(me.functions().is_empty(), "the parent still serves it");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_settings_are_refused_by_name() {
    let [directory] = data_dirs();
    let parent = start_node(isolated(network_id()).with_data_dir(directory.path())).await;
    let _running = start(private(&parent)).await;
    let (derive, key) = (|| parent.derive("other"), parent.local().secret_key());
    for (builder, expected) in [
        (derive().with_secret(""), DeriveError::EmptySecret),
        (derive().with_secret("a guess"), DeriveError::ShortSecret),
        (derive().with_secret(" \r\n"), DeriveError::EmptySecret),
        (
            derive().with_secret(Digest::from("")),
            DeriveError::EmptySecret,
        ),
        (
            derive().with_secret_key(key.clone()),
            DeriveError::KeyOfParent,
        ),
        (
            derive().with_data_dir(directory.path()),
            DeriveError::KeyOfParent,
        ),
        (private(&parent), DeriveError::AlreadyDerived),
    ] {
        assert_eq!(refusal(builder).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ticket_rule_demands_a_secret_or_an_open_network() {
    let node = || isolated(network_id());
    let ruled = start_node(node().require_ticket(Clerks::only())).await;
    let open = start_node(node().open()).await;
    let builders = || {
        [
            ruled.derive(Digest::random()),
            open.derive(Digest::random()).require_ticket(Clerks::only()),
        ]
    };
    for builder in builders() {
        assert_eq!(refusal(builder).await, DeriveError::Unprotected);
    }
    join_all(builders().map(|builder| start(builder.open()))).await;
    let members = join_all(builders().map(|builder| start(builder.with_secret(SECRET)))).await;
    assert_eq!(
        refusal(members[0].derive("nested")).await,
        DeriveError::Unprotected
    );
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn addresses_go_only_to_holders_of_the_parents_ticket() {
    // Under this preset, the runtime directory must not introduce them either.
    let id = network_id();
    let parent = || start_node(Network::builder(id).with_preset(Preset::Local));
    let parents = join_all([parent(), parent(), parent()]).await;
    let gated = |parent: &Network| start(parent.derive("inner").require_ticket(Clerks::only()));
    let members = join_all(parents.iter().map(gated)).await;
    meet(&parents.iter().collect::<Vec<_>>()).await;
    for parent in &parents[..2] {
        parent.discovery().add_ticket(Clerks::ticket(b"clerk"));
    }
    meet(&[&members[0], &members[1]]).await;
    assert!(peers(&members[2]) == 0 && members[2].discovery().attempts().is_empty());
    parents[2].discovery().add_ticket(Clerks::ticket(b"clerk"));
    meet(&members.iter().collect::<Vec<_>>()).await;
}

// Guarantees: T1
#[test]
fn only_a_wrong_secret_causes_a_warning_and_it_admits_nobody() {
    const CHILD: &str = "MOSAIK_TEST_DERIVED_CHILD";
    // The log is process-wide, so the nodes run in a child process.
    if std::env::var_os(CHILD).is_none() {
        let name = "node::derived::only_a_wrong_secret_causes_a_warning_and_it_admits_nobody";
        let mut child = Process::start(piped(&mut test_command(None, name)).env(CHILD, "1"));
        child.succeed(seconds(240));
        assert!(child.lines().concat().contains("1 passed"));
        return;
    }
    let log = tempfile::NamedTempFile::new().unwrap();
    // iroh-gossip warns if a peer closes while a message to it is queued. The tool hides that too.
    tracing_subscriber::fmt()
        .with_env_filter("warn,iroh_gossip=error")
        .with_writer(std::sync::Arc::new(log.reopen().unwrap()))
        .init();
    let logged = || std::fs::read_to_string(log.path()).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let parents = nodes(network_id(), 4).await;
        let first = start(private(&parents[0])).await;
        // A caller without handlers warns after a while. The member has been alone for longer.
        let _clock = parents[0].functions().caller::<u8, u8, ()>().build();
        until("a warning", || logged().contains("waiting for handlers")).await;
        let second = start(private(&parents[1])).await;
        meet(&[&first, &second]).await;
        second.close().await;
        // Here the runtime directory introduces the members too, and the parents close first.
        let id = network_id();
        let local = || start_node(Network::builder(id).with_preset(Preset::Local));
        let locals = join_all([local(), local()]).await;
        let members = join_all(locals.iter().map(|parent| start(private(parent)))).await;
        meet(&[&members[0], &members[1]]).await;
        for node in locals.into_iter().chain(members) {
            node.close().await;
        }
        assert_eq!(logged().lines().count(), 1, "{}", logged());

        let wrong = start(parents[2].derive("inner").with_secret([7; 32])).await;
        let without = start(parents[3].derive("inner")).await;
        let warnings = || logged().matches("it has a different secret").count();
        until("each warns of the two others", || warnings() == 6).await;
        for outsider in [&wrong, &without] {
            assert!(outsider.discovery().attempts().is_empty() && peers(outsider) == 0);
            let known_address = outsider.discovery().sync_with(first.local().addr());
            // Only the member's catalog tells whether the outsider was admitted.
            drop(within("an attempt", known_address).await);
            let catalog = first.discovery().catalog();
            assert!(catalog.get(&outsider.local().id()).is_none());
        }
    });
}

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_durable_group_survives_restarts_on_new_ports() {
    let (id, directories) = (network_id(), data_dirs::<3>());
    let member = async |parent: &Network, at: usize| {
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        let builder = private(parent).with_addresses([any_port]);
        start(builder.with_data_dir(directories[at].path())).await
    };
    for round in 1..=2 {
        let parents = nodes(id, 3).await;
        let mut members = join_all((0..3).map(|at| member(&parents[at], at))).await;
        let groups = formed(&members).await;
        succeeds("a command", groups[1].execute(10)).await;
        assert_eq!(sum(&groups[2]).await, (10 * round, round as u64));
        let status = succeeds("a status", control::status(directories[0].path())).await;
        assert_eq!(status.network, Some(*members[0].network_id()));
        assert_eq!(status.groups[0].id, *groups[0].id());

        members.pop().unwrap().close().await;
        members.push(member(&parents[2], 2).await);
        meet(&members.iter().collect::<Vec<_>>()).await;
        join_all(members.into_iter().chain(parents).map(Network::close)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_that_admits_only_the_parent_serves_the_derived_network() {
    let id = network_id();
    let mut config = mosaik_relay::Config::default();
    config.access = mosaik_relay::Access::Networks(vec![id]);
    let relay = succeeds("a relay", mosaik_relay::Relay::start(config)).await;
    let url = format!("http://{}", relay.address()).parse().unwrap();
    let parent = start_node(
        isolated(id)
            .with_network_key(testkit::NETWORK_KEY)
            .with_relay_mode(RelayMode::custom([url])),
    )
    .await;
    let derived = start(private(&parent)).await;
    let is_connected = || derived.status().relay.is_some_and(|at| at.is_connected);
    until("the relay admits it", is_connected).await;
}
