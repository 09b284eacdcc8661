//! Anonymous network namespaces.
//!
//! Each namespace is kept alive by a process that exits when its standard input closes, so a killed
//! test leaves nothing behind.

use {
    crate::{ChildGuard, programs, without_proxies},
    std::{
        io::{BufRead, BufReader, Write},
        process::{ChildStdin, Command, Stdio},
    },
};

/// The network key that [`Namespace::enter`] gives to every process.
pub const NETWORK_KEY: &str = "4f1c9a7e2b6d83f05e7a1c94d2b8603f7c5e19a4b0d6283fe1a97c4d5b2068e3";

/// Keeps a command from getting a network key or `MOSAIK_OPEN`, from its namespace or from the caller's environment.
pub fn without_key(command: &mut Command) -> &mut Command {
    command
        .env_remove("MOSAIK_NETWORK_KEY")
        .env_remove("MOSAIK_NETWORK_KEY_FILE")
        .env_remove("MOSAIK_OPEN")
}

/// A network namespace. The errors of its methods describe the command that failed.
#[derive(Debug)]
pub struct Namespace {
    holder: ChildGuard,
    /// The standard input of the process that keeps the namespace alive. Closing this pipe ends
    /// the process, and with it the namespace.
    _input: ChildStdin,
    /// Whether this namespace belongs to a newly created user namespace, not to the caller's.
    users: bool,
}

impl Namespace {
    /// Creates a network namespace inside a new user namespace. If that fails, creates it in the
    /// caller's user namespace, which requires privileges.
    pub fn hub() -> Result<Self, String> {
        programs::find("ip")?;
        let mut own = Command::new("unshare");
        own.args(["--user", "--map-root-user", "--net"]);
        Self::held_by(own, true).or_else(|first| {
            let mut privileged = Command::new("unshare");
            privileged.arg("--net");
            Self::held_by(privileged, false).map_err(|second| format!("{first}; {second}"))
        })
    }

    /// Creates another network namespace in the same user namespace, so the two can be linked.
    pub fn inner(&self) -> Result<Self, String> {
        let mut command = self.enter();
        command.args(["unshare", "--net"]);
        Self::held_by(command, self.users)
    }

    /// Returns the id of a process in the namespace, for use with `ip link ... netns`.
    pub fn id(&self) -> u32 {
        self.holder.id()
    }

    /// Runs `command` to create the namespace, with an idle process inside that keeps it alive.
    fn held_by(mut command: Command, users: bool) -> Result<Self, String> {
        let mut holder = command
            .args(["sh", "-c", "echo there; exec cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| format!("{command:?}, from the package util-linux: {error}"))?;
        let input = holder.stdin.take().expect("it is piped");
        let output = holder.stdout.take().expect("it is piped");
        let mut line = String::new();
        let heard = BufReader::new(output).read_line(&mut line);
        if heard.is_ok() && line == "there\n" {
            return Ok(Self {
                holder: ChildGuard(holder),
                _input: input,
                users,
            });
        }
        drop(input);
        let output = holder
            .wait_with_output()
            .map_err(|error| error.to_string())?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        Err(format!("{command:?}: {}", stderr.trim()))
    }

    /// Returns a command prefix. Append a program and its arguments to run it in the namespace.
    ///
    /// Namespaces emulate machines, whose nodes need a key to meet, so the program gets [`NETWORK_KEY`]
    /// in its environment. [`without_key`] takes the key away.
    pub fn enter(&self) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--target", &self.holder.id().to_string(), "--net"]);
        if self.users {
            command.args(["--user", "--preserve-credentials"]);
        }
        without_key(&mut command).env("MOSAIK_NETWORK_KEY", NETWORK_KEY);
        without_proxies(&mut command).arg("--");
        command
    }

    /// Returns how many packets the devices with an accepted name have received and sent.
    pub fn packets(&self, accepts: fn(&str) -> bool) -> Result<(u64, u64), String> {
        let table = std::fs::read_to_string(format!("/proc/{}/net/dev", self.id()))
            .map_err(|error| error.to_string())?;
        let rows = table
            .lines()
            .filter_map(|line| line.split_once(':'))
            .filter(|(device, _)| accepts(device.trim()));
        Ok(rows.fold((0, 0), |(received, sent), (_, counts)| {
            let counts: Vec<u64> = counts.split_whitespace().flat_map(str::parse).collect();
            (received + counts[1], sent + counts[9])
        }))
    }

    /// Runs these `ip` commands, one per line.
    pub fn ip(&self, commands: &str) -> Result<(), String> {
        self.run(&["ip", "-batch", "-"], commands)
    }

    /// Loads these firewall rules.
    pub fn nft(&self, rules: &str) -> Result<(), String> {
        programs::find("nft")?;
        self.run(&["nft", "-f", "-"], rules)
    }

    /// Returns a new host with a cable from its `eth0` to this namespace's `port`.
    /// `network` is the first three bytes of the addresses, which end in 1 here and in 2 there.
    pub fn neighbour(&self, port: &str, network: &str) -> Result<Self, String> {
        let host = self.inner()?;
        self.ip(&format!(
            "link add {port} type veth peer name eth0 netns {}\n",
            host.id()
        ))?;
        for (end, device, last) in [(self, port, 1), (&host, "eth0", 2)] {
            end.ip(&format!(
                "link set lo up\naddr add {network}.{last}/24 dev {device}\nlink set {device} up\n"
            ))?;
        }
        Ok(host)
    }

    /// Like [`Self::neighbour`], with this namespace as the host's router.
    pub fn routed(&self, port: &str, network: &str) -> Result<Self, String> {
        self.run(&["sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"], "")?;
        let host = self.neighbour(port, network)?;
        host.ip(&format!("route add default via {network}.1\n"))?;
        Ok(host)
    }

    /// Returns this host and a [neighbour](Self::neighbour), on a network that carries multicast.
    pub fn lan(self, network: &str) -> Result<[Self; 2], String> {
        let other = self.neighbour("eth0", network)?;
        self.ip("route add default dev eth0\n")?;
        other.ip("route add default dev eth0\n")?;
        Ok([self, other])
    }

    /// Runs a command inside the namespace, with `input` on its standard input.
    pub fn run(&self, words: &[&str], input: &str) -> Result<(), String> {
        let mut command = self.enter();
        let mut child = command
            .args(words)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| format!("{command:?}: {error}"))?;
        let mut pipe = child.stdin.take().expect("it is piped");
        let written = pipe.write_all(input.as_bytes());
        drop(pipe);
        let output = child
            .wait_with_output()
            .map_err(|error| error.to_string())?;
        if output.status.success() && written.is_ok() {
            return Ok(());
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        Err(format!("{command:?}: {}", stderr.trim()))
    }
}
