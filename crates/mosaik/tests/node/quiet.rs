//! Checks that a program logs no errors and releases its socket, however it lets go of its network.

use {
    crate::support::{isolated, network_id, node, node_knowing, until},
    futures::FutureExt,
    mosaik::Network,
    std::{
        net::{SocketAddr, UdpSocket},
        time::{Duration, Instant},
    },
    testkit::{Process, piped, seconds, test_command},
    tokio::runtime::{Builder, Runtime},
};

const CHILD: &str = "MOSAIK_TEST_QUIET_CHILD";
/// The name of the peer's threads. A real crash would log nothing, but stopping their runtime can.
const CRASHING: &str = "crashing-peer";

#[derive(Clone, Copy, Debug)]
enum Ending {
    Closes,
    Returns,
    /// A task still owns the network when the runtime shuts down.
    LeavesTask,
    OutlivesRuntime,
    /// The program gives up on `close` after this many milliseconds.
    CancelsClose(u64),
    /// The program also starts another network, and gives up on that at once.
    CancelsBuild,
}

/// Runs a program whose only peer has crashed, so that closing has to wait for it. Returns the
/// addresses of both.
fn program(runtime: Runtime, ending: Ending) -> Vec<SocketAddr> {
    let id = network_id();
    let crashing = Builder::new_multi_thread()
        .thread_name(CRASHING)
        .enable_all()
        .build()
        .expect("a runtime");
    let peer = crashing.block_on(node(id));
    let mut sockets = peer.local().endpoint().bound_sockets();
    let kept: Option<Network> = runtime.block_on(async {
        let network = node_knowing(id, &peer).await;
        sockets.extend(network.local().endpoint().bound_sockets());
        until("a link", || !network.status().peers.is_empty()).await;
        crashing.shutdown_background();
        match ending {
            Ending::Closes => network.close().await,
            Ending::Returns => {}
            Ending::LeavesTask => drop(tokio::spawn(async move {
                let _kept = network;
                std::future::pending::<()>().await;
            })),
            Ending::OutlivesRuntime => return Some(network),
            Ending::CancelsClose(millis) => {
                // Closing may or may not finish in time.
                let _ = tokio::time::timeout(Duration::from_millis(millis), network.close()).await;
            }
            Ending::CancelsBuild => drop(isolated(id).build().now_or_never()),
        }
        None
    });
    drop(runtime);
    drop((kept, peer));
    sockets
}

#[test]
fn no_ending_logs_an_error_or_keeps_the_socket() {
    // The log is process-wide, so the programs run in a child process.
    if std::env::var_os(CHILD).is_none() {
        let name = "node::quiet::no_ending_logs_an_error_or_keeps_the_socket";
        let mut child = Process::start(piped(&mut test_command(None, name)).env(CHILD, "1"));
        child.succeed(seconds(240));
        assert!(child.lines().concat().contains("1 passed"));
        let said = child.said().join("\n");
        let is_error = |line: &str| line.contains("ERROR") && !line.contains(CRASHING);
        assert!(!said.lines().any(is_error), "{said}");
        return;
    }
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .with_ansi(false)
        .with_thread_names(true)
        .with_writer(std::io::stderr)
        .init();
    for mut flavour in [Builder::new_current_thread(), Builder::new_multi_thread()] {
        for ending in [
            Ending::Closes,
            Ending::Returns,
            Ending::LeavesTask,
            Ending::OutlivesRuntime,
            Ending::CancelsClose(0),
            Ending::CancelsClose(150),
            Ending::CancelsBuild,
        ] {
            let runtime = flavour.enable_all().build().expect("a runtime");
            eprintln!("{:?}, {ending:?}", runtime.handle().runtime_flavor());
            let sockets = program(runtime, ending);
            let deadline = Instant::now() + seconds(60);
            while !sockets.iter().all(|at| UdpSocket::bind(at).is_ok()) {
                assert!(Instant::now() < deadline, "{sockets:?} stay bound");
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }
}
