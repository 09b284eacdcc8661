//! [`Cluster`]: hosts behind a router without multicast, with a name server and one address family.

use {
    super::dns,
    crate::{
        map::Shell,
        tool::{Place, launch},
    },
    std::{env, fs, net::IpAddr, process::Command},
    testkit::{Namespace, Process, or_skip, piped, seconds, test_command},
};

const ZONE: &str = "MOSAIK_TEST_ZONE";
pub(super) const HOSTS: usize = 6;

pub(super) struct Cluster {
    pub(super) shell: Shell,
    pub(super) router: Namespace,
    hosts: Vec<Namespace>,
    is_ipv6: bool,
    _dns: Process,
}

fn address(is_ipv6: bool, host: usize, last: u8) -> IpAddr {
    if is_ipv6 {
        [0xfd79, host as u16, 0, 0, 0, 0, 0, last.into()].into()
    } else {
        [10, 79, host as u8, last].into()
    }
}

impl Cluster {
    /// The name server is another run of the calling `test`.
    pub(super) fn new(test: &str, is_ipv6: bool) -> Option<Self> {
        let name_server = address(is_ipv6, 0, 1);
        if let Some(zone) = env::var_os(ZONE) {
            dns::serve(name_server, zone.as_ref());
        }
        or_skip("containers", testkit::programs::find("mount"))?;
        let router = or_skip("network namespaces", Namespace::hub())?;
        let forward =
            "cd /proc/sys/net/ipv6/conf; echo 1 > all/forwarding; echo 0 > default/accept_dad";
        if is_ipv6 {
            router.run(&["sh", "-c", forward], "").unwrap();
        }
        let hosts = (0..HOSTS).map(|at| {
let host = router.routed(&format!("port{at}"), &format!("10.79.{at}")).unwrap();
if is_ipv6 {
let [gateway, own] = [1, 2].map(|last| address(true, at, last));
router.ip(&format!("addr add {gateway}/64 dev port{at} nodad\n")).unwrap();
host.ip(&format!("addr del 10.79.{at}.2/24 dev eth0\naddr add {own}/64 dev eth0 nodad\nroute add ::/0 via {gateway}\n")).unwrap();
}
host
}).collect();
        let shell = Shell(Place::keyed());
        fs::write(
            shell.0.file("resolv.conf"),
            format!("nameserver {name_server}\nsearch other.test shop.test\noptions ndots:5\n"),
        )
        .unwrap();
        let mut command = test_command(Some(router.enter()), &format!("containers::{test}"));
        let dns = Process::start(piped(&mut command).env(ZONE, shell.0.file("zone")));
        dns.wait_said("the name server", |line| (line == dns::READY).then_some(()));
        Some(Self {
            shell,
            router,
            hosts,
            is_ipv6,
            _dns: dns,
        })
    }

    /// Makes `servers` the name of these hosts.
    pub(super) fn publish(&self, hosts: &[usize]) {
        let lines: Vec<_> = hosts
            .iter()
            .map(|at| address(self.is_ipv6, *at, 2).to_string())
            .collect();
        let staged = self.shell.0.file("zone.new");
        fs::write(&staged, lines.join("\n")).unwrap();
        fs::rename(staged, self.shell.0.file("zone")).unwrap();
    }

    /// Starts the tool as process 1 of a container. `settings` are variables without `MOSAIK_`. Containers
    /// of one `pod` share a runtime directory, which outlives them.
    pub(super) fn start(&self, host: usize, pod: &str, settings: &str, line: &str) -> Process {
        let runtime = self.shell.0.file(&format!("run/{pod}"));
        fs::create_dir_all(&runtime).unwrap();
        let mut tool = self.shell.command(line);
        tool.env("MOSAIK_RUNTIME_DIR", runtime)
            .env("TOOL", env!("CARGO_BIN_EXE_mosaik"));
        for setting in format!("PRESET=lan PEERS=servers:4433 {settings}").split_whitespace() {
            let (name, value) = setting.split_once('=').unwrap();
            tool.env(format!("MOSAIK_{name}"), value);
        }
        let mut launcher = self.hosts[host].enter();
        launcher.args([
            "unshare",
            "--pid",
            "--kill-child",
            "--mount-proc",
            "sh",
            "-ec",
        ]);
        launcher.args([
            "mount --bind resolv.conf /etc/resolv.conf; exec \"$@\"",
            "sh",
        ]);
        launch(&mut launcher, &tool)
    }

    pub(super) fn output(&self, host: usize, pod: &str, settings: &str, line: &str) -> Vec<String> {
        let mut tool = self.start(host, pod, settings, line);
        tool.succeed(seconds(90));
        tool.lines()
    }
}

/// Returns the children of a process's main thread, including those that nobody has waited for.
pub(super) fn children(process: u32) -> Vec<u32> {
    let listed = fs::read_to_string(format!("/proc/{process}/task/{process}/children")).unwrap();
    listed
        .split_whitespace()
        .map(|id| id.parse().unwrap())
        .collect()
}

/// Signals a container's first process, and returns whether it then exits with success.
pub(super) fn stop(container: &mut Process, signal: &str) -> bool {
    let kill = format!("kill -s {signal} {}", children(container.id())[0]);
    assert!(
        Command::new("sh")
            .args(["-c", &kill])
            .status()
            .unwrap()
            .success()
    );
    container.wait(seconds(60)).success()
}
