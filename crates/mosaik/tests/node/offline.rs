//! Tests the default preset of nodes with a network key without internet access. Each node is this test binary, started as a
//! child process in a network namespace.

use {
    mosaik::Network,
    std::{
        io::Write,
        path::Path,
        process::Stdio,
        time::{Duration, Instant},
    },
    testkit::{Namespace, Process, TempDir, or_skip, piped, seconds, test_command},
};

const NETWORK: &str = "MOSAIK_TEST_OFFLINE_NODE";
/// The maximum number of warnings and errors that a node may log during the test.
const MAX_LOG_LINES: usize = 5;

/// Entry point of the child process, which runs a node and reports its peers until stdin closes.
/// Does nothing unless the environment variable named by [`NETWORK`] is set.
#[test]
fn node() {
    let Ok(network) = std::env::var(NETWORK) else {
        return;
    };
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .init();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let node = Network::new(network.as_str()).await.expect("it starts");
        let mut catalog = node.discovery().catalog_watch();
        let mut input = tokio::task::spawn_blocking(|| std::io::stdin().lines().count());
        loop {
            let known = catalog.borrow_and_update().peers_count();
            println!("node: knows {known}");
            std::io::stdout().flush().expect("somebody reads");
            tokio::select! {
                _ = &mut input => break,
                changed = catalog.changed() => changed.expect("the network runs"),
            }
        }
        node.close().await;
    });
}

fn start_node(machine: &Namespace, place: &Path, network: &str) -> Process {
    std::fs::create_dir_all(place).expect("a runtime directory");
    let mut command = test_command(Some(machine.enter()), "node::offline::node");
    piped(&mut command)
        .env(NETWORK, network)
        .env("MOSAIK_RUNTIME_DIR", place)
        .env_remove("MOSAIK_PRESET")
        .env_remove("RUST_LOG")
        .stdin(Stdio::piped());
    Process::start(&mut command)
}

fn wait_knows(node: &Process, others: usize, deadline: Instant) {
    let expected = format!("node: knows {others}");
    let left = deadline.saturating_duration_since(Instant::now());
    let found = node.written_within(left, |lines| {
        lines.iter().position(|line| line.ends_with(&expected))
    });
    assert!(found.is_some(), "no {expected:?}; log: {:#?}", node.said());
}

/// Creates three namespaces without internet access: one isolated, and two joined by a veth pair.
fn machines() -> Result<[Namespace; 3], String> {
    let alone = Namespace::hub()?;
    let card = "link set lo up\nlink add card type veth peer name end\nlink set end up\n\
                addr add 10.80.0.1/24 dev card\nlink set card up\n";
    alone.ip(card)?;
    let [one, other] = alone.inner()?.lan("10.79.0")?;
    Ok([alone, one, other])
}

// Guarantees: N1
#[test]
fn the_default_preset_finds_local_peers_offline_without_log_spam() {
    let Some([alone, one, other]) = or_skip("network namespaces", machines()) else {
        return;
    };
    let scratch = TempDir::new("offline");
    let network = mosaik::Digest::random().to_string();
    let start = |machine, place| start_node(machine, &scratch.file(place), &network);
    let started = Instant::now();
    let of_one_machine = [start(&alone, "alone"), start(&alone, "alone")];
    let of_one_cable = [
        start(&one, "one"),
        start(&one, "one"),
        start(&other, "other"),
    ];
    let limit = started + seconds(20);
    for node in &of_one_machine {
        wait_knows(node, 1, limit);
    }
    println!("processes of one machine met after {:?}", started.elapsed());
    for node in &of_one_cable {
        wait_knows(node, 2, limit);
    }
    println!("those of one cable after {:?}", started.elapsed());
    // Run long enough for periodic internet requests to fail several times.
    std::thread::sleep(Duration::from_secs(8).saturating_sub(started.elapsed()));
    for mut node in of_one_machine.into_iter().chain(of_one_cable) {
        node.close_input();
        node.succeed(seconds(60));
        let logged = node.said().join("\n");
        assert!(
            logged.lines().count() <= MAX_LOG_LINES,
            "it logged:\n{logged}"
        );
    }
}
