//! Discovery between processes on one machine. Each runs one node in a copy of this test binary.

use {
    super::{long_timeout, seconds},
    crate::{Network, Preset},
    mosaik_peers::{
        discovery::{Config, Event},
        peer::version,
    },
    std::{
        io::Write,
        process::Stdio,
        sync::{atomic::Ordering, mpsc::Receiver},
        time::Instant,
    },
    testkit::{ChildGuard, test_command},
};

const NETWORK: &str = "MOSAIK_TEST_NODE";
/// Text that is hashed to derive the node's key.
const KEY: &str = "MOSAIK_TEST_KEY";

/// The node's clock offset in microseconds. Each line on standard input sets a new offset.
const CLOCK: &str = "MOSAIK_TEST_CLOCK";
/// Id and address of the only peer that the node is given; it looks for no others.
const PEER: &str = "MOSAIK_TEST_PEER";

struct Process {
    child: ChildGuard,
    id: String,
    reports: Receiver<String>,
}

impl Process {
    fn start(network: &str, runtime_dir: &std::path::Path) -> Self {
        Self::start_with(network, [("MOSAIK_RUNTIME_DIR", runtime_dir.as_os_str())])
    }

    /// Starts a process whose runtime directories come only from `environment`.
    fn start_with<'e>(
        network: &str,
        environment: impl IntoIterator<Item = (&'e str, &'e std::ffi::OsStr)>,
    ) -> Self {
        let mut command = test_command(None, "tests::discovery::processes::node");
        command
            .env(NETWORK, network)
            .env_remove("MOSAIK_RUNTIME_DIR")
            .env_remove("XDG_RUNTIME_DIR")
            .envs(environment)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = ChildGuard::spawn(&mut command);
        let reports = child.reports(|line| match line.split_once("node: ") {
            Some((_, report)) => Some(report.to_owned()),
            None => line.contains("WARN").then(|| format!("warned {line}")),
        });
        let mut process = Self {
            child,
            id: String::new(),
            reports,
        };
        let limit = Instant::now() + long_timeout();
        process.id = process.report("id ", limit);
        process
    }

    /// Waits for a report that starts with `beginning`, and returns the rest.
    fn report(&self, beginning: &str, limit: Instant) -> String {
        loop {
            let left = limit.saturating_duration_since(Instant::now());
            let report = self.reports.recv_timeout(left);
            let report = report.unwrap_or_else(|_| panic!("no report of `{beginning}` in time"));
            if let Some(rest) = report.strip_prefix(beginning) {
                return rest.to_owned();
            }
        }
    }
}

/// Runs a child process's node until standard input closes. Does nothing in a normal test run.
#[test]
fn node() {
    let Ok(network) = std::env::var(NETWORK) else {
        return;
    };
    if let Ok(ahead) = std::env::var(CLOCK) {
        let ahead = ahead.parse().unwrap();
        version::AHEAD_US.store(ahead, Ordering::Relaxed);
        let log = tracing_subscriber::fmt().with_ansi(false);
        log.with_max_level(tracing::Level::WARN).init();
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let report = |text: String| {
            let mut out = std::io::stdout().lock();
            writeln!(out, "node: {text}")
                .and_then(|()| out.flush())
                .unwrap();
        };
        let mut builder = Network::builder(network.as_str()).with_preset(Preset::Local);
        if let Ok(key) = std::env::var(KEY) {
            let key = mosaik_peers::primitives::Digest::hash(key.as_bytes());
            builder = builder.with_secret_key(iroh::SecretKey::from_bytes(key.as_bytes()));
        }
        if std::env::var(CLOCK).is_ok() {
            builder = builder.with_preset(Preset::Isolated);
        }
        if let Ok(peer) = std::env::var(PEER) {
            let (id, address) = peer.split_once(' ').unwrap();
            let peer = iroh::EndpointAddr::new(id.parse().unwrap());
            let peer = peer.with_ip_addr(address.parse().unwrap());
            builder = builder.with_discovery(Config::builder().with_bootstrap(peer));
        }
        let node = builder.build().await.unwrap();
        let mut events = node.discovery().events();
        let (mut shared_key, mut reported) = (node.discovery().shared_key(), false);
        report(format!("id {}", node.local().id()));
        let address = node.local().addr();
        report(format!("at {}", address.ip_addrs().next().unwrap()));
        for entry in node.discovery().catalog().peers() {
            report(format!("discovered {}", entry.id()));
        }
        let mut input = tokio::task::spawn_blocking(|| {
            for ahead in std::io::stdin().lines().map_while(Result::ok) {
                let ahead = ahead.parse().unwrap();
                version::AHEAD_US.store(ahead, Ordering::Relaxed);
            }
        });
        loop {
            tokio::select! {
                _ = &mut input => break,
                // Use `wait_for`, as the duplicate key may have been detected already.
                was_first = async {
                    let shared = shared_key.wait_for(Option::is_some).await.unwrap();
                    shared.as_ref().is_some_and(|other| !other.was_first)
                }, if !reported => {
                    reported = true;
                    report(format!("shares its key, was first: {was_first}"));
                }
                event = events.recv() => match event.unwrap() {
                    Event::PeerDiscovered(entry) => report(format!("discovered {}", entry.id())),
                    Event::PeerDeparted(peer) => report(format!("departed {peer}")),
                    Event::PeerUpdated(_) => {}
                }
            }
        }
        node.close().await;
        report("closed".to_owned());
    });
}

#[test]
fn timed_processes_meet_by_name_and_detect_a_killed_one() {
    let scratch = tempfile::tempdir().unwrap();
    let network = mosaik_peers::util::NetworkId::random().to_string();
    let mut processes: Vec<_> = (0..3)
        .map(|_| Process::start(&network, scratch.path()))
        .collect();
    let limit = Instant::now() + seconds(15);
    for process in &processes {
        let mut found = [
            process.report("discovered ", limit),
            process.report("discovered ", limit),
        ];
        found.sort();
        let others = processes.iter().filter(|other| other.id != process.id);
        let mut expected: Vec<_> = others.map(|other| other.id.clone()).collect();
        expected.sort();
        assert_eq!(found[..], expected[..]);
    }

    let mut victim = processes.pop().unwrap();
    victim.child.kill().unwrap();
    let killed = Instant::now();
    // Reap the process, since a zombie keeps its PID.
    victim.child.wait().unwrap();
    for process in &processes {
        let departed = process.report("departed ", killed + seconds(3.0));
        assert_eq!(departed, victim.id);
        println!("reported after {:?}", killed.elapsed());
    }

    // A new node ignores and removes the killed process's rendezvous file.
    let newcomer = Process::start(&network, scratch.path());
    let limit = Instant::now() + seconds(15);
    let found = [
        newcomer.report("discovered ", limit),
        newcomer.report("discovered ", limit),
    ];
    assert!(!found.contains(&victim.id));
    let notes = scratch.path().join("mosaik").join(&network);
    assert!(!notes.join(&victim.id).exists());

    // Each node removes its file on closing, and the last one removes the directory.
    for mut process in processes.into_iter().chain([newcomer]) {
        drop(process.child.stdin.take());
        process.report("closed", Instant::now() + long_timeout());
        assert!(!notes.join(&process.id).exists());
    }
    assert!(!notes.exists());
}

// Guarantees: D1
#[test]
fn processes_of_one_user_meet_across_runtime_directories() {
    let scratch = tempfile::tempdir().unwrap();
    let session = scratch.path().join("session");
    std::fs::create_dir(&session).unwrap();
    let network = mosaik_peers::util::NetworkId::random().to_string();
    // The environments of a login shell, a cron job, and a service with a private `TMPDIR`.
    let processes = [
        Process::start_with(&network, [("XDG_RUNTIME_DIR", session.as_os_str())]),
        Process::start_with(&network, []),
        Process::start_with(&network, [("TMPDIR", scratch.path().as_os_str())]),
    ];
    let limit = Instant::now() + long_timeout();
    for process in &processes {
        for _ in 1..processes.len() {
            process.report("discovered ", limit);
        }
    }
    for mut process in processes {
        drop(process.child.stdin.take());
        process.report("closed", Instant::now() + long_timeout());
    }
}

// Guarantees: D1
#[test]
fn timed_duplicate_processes_are_both_notified_and_the_first_stays_discoverable() {
    let scratch = tempfile::tempdir().unwrap();
    let network = mosaik_peers::util::NetworkId::random().to_string();
    let start = || {
        let environment = [
            ("MOSAIK_RUNTIME_DIR", scratch.path().as_os_str()),
            (KEY, "the same for both".as_ref()),
        ];
        Process::start_with(&network, environment)
    };
    let first = start();
    let note = scratch.path().join("mosaik").join(&network).join(&first.id);
    testkit::poll(long_timeout(), 5, || note.exists().then_some(())).expect("a note");
    let mut second = start();
    assert_eq!(second.id, first.id);
    let limit = Instant::now() + seconds(20);
    assert_eq!(second.report("shares its key, was first: ", limit), "false");
    assert_eq!(first.report("shares its key, was first: ", limit), "true");
    // A new node must still find `first` after `second`, which shares its key, has exited.
    drop(second.child.stdin.take());
    second.report("closed", Instant::now() + long_timeout());
    let newcomer = Process::start(&network, scratch.path());
    let limit = Instant::now() + seconds(15);
    assert_eq!(newcomer.report("discovered ", limit), first.id);
    assert_eq!(first.report("discovered ", limit), newcomer.id);
}

// Guarantees: D1
#[test]
fn timed_clock_skew_is_reported_and_processes_meet_once_corrected() {
    let network = mosaik_peers::util::NetworkId::random().to_string();
    let right = Process::start_with(&network, [(CLOCK, "0".as_ref())]);
    let limit = Instant::now() + long_timeout();
    let peer = format!("{} {}", right.id, right.report("at ", limit));
    let wrong: Vec<_> = [600_000_000, -86_400_000_000_i64]
        .into_iter()
        .map(|ahead| {
            let ahead = ahead.to_string();
            let environment = [(CLOCK, ahead.as_ref()), (PEER, peer.as_ref())];
            Process::start_with(&network, environment)
        })
        .collect();
    let short = |process: &Process| process.id[..10].to_owned();
    let limit = Instant::now() + seconds(20);
    for (process, differs) in wrong.iter().zip(["10 minutes behind", "24 hours ahead of"]) {
        let warning = process.report("warned ", limit);
        assert!(warning.contains(differs), "{warning}");
        assert!(warning.contains(&short(&right)), "{warning}");
    }
    let mut named = [(), ()].map(|()| right.report("warned ", limit));
    named.sort_by_key(|warning| !warning.contains(&short(&wrong[0])));
    assert!(named[0].contains("10 minutes ahead of"), "{named:?}");
    assert!(named[1].contains("24 hours behind"), "{named:?}");
    assert!(named[1].contains(&short(&wrong[1])), "{named:?}");

    for mut process in wrong {
        let input = process.child.stdin.as_mut().unwrap();
        writeln!(input, "0").unwrap();
        let limit = Instant::now() + seconds(30);
        process.report(&format!("discovered {}", right.id), limit);
        right.report(&format!("discovered {}", process.id), limit);
    }
}
