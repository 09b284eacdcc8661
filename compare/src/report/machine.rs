//! What a reader needs to know to repeat a run: the versions and the machine.

use {
    super::Row,
    crate::{cases::System, counts::EVENTS, job::Result},
    std::{collections::BTreeSet, fs, process::Command, thread},
};

pub(crate) struct Machine {
    pub(super) versions: Vec<String>,
    pub(super) description: String,
}

impl Machine {
    /// Describes the machine. Fails if it lacks a program that `rows` need.
    pub(crate) fn inspect(rows: &[Row], counts: bool) -> Result<Self> {
        output("ip", &["-V"], "iproute2")?;
        for program in ["unshare", "nsenter", "setpriv"] {
            output(program, &["--version"], "util-linux")?;
        }
        if counts && output("perf", &["stat", "-e", EVENTS, "echo", "ok"], "linux-perf")? != "ok" {
            return Err("perf may not count system calls; run --counts as root".into());
        }
        let systems: Vec<_> = (rows.iter().flat_map(|row| &row.cells))
            .map(|cell| cell.system)
            .collect();
        let mut versions = vec![format!("mosaik {}", commit())];
        if systems
            .iter()
            .any(|system| system.name().starts_with("zenoh"))
        {
            versions.push(format!("Zenoh {}", locked_version("zenoh")));
        }
        let servers: BTreeSet<_> = systems.into_iter().filter_map(System::server).collect();
        for (program, package) in servers {
            let line = output(program, &["--version"], package)?;
            let version = line.rsplit([' ', 'v']).next().unwrap_or_default();
            versions.push(format!("{program} {version}"));
        }

        let processors = fs::read_to_string("/proc/cpuinfo")?;
        let model = processors
            .lines()
            .find_map(|line| line.strip_prefix("model name"));
        let description = format!(
            "{} processors ({}) shared by all processes and the link, Linux {}, TCP with {}",
            thread::available_parallelism()?,
            model
                .unwrap_or("unknown")
                .trim_start_matches(['\t', ' ', ':']),
            fs::read_to_string("/proc/sys/kernel/osrelease")?.trim(),
            fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control")?.trim(),
        );
        Ok(Self {
            versions,
            description,
        })
    }
}

/// Returns the first line that a program prints.
fn output(program: &str, arguments: &[&str], package: &str) -> Result<String> {
    let output = Command::new(program)
        .args(arguments)
        .output()
        .map_err(|error| {
            format!("cannot run `{program}`: {error}. On Debian: apt-get install {package}")
        })?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

fn commit() -> String {
    let directory = env!("CARGO_MANIFEST_DIR");
    let describe = [
        "-C",
        directory,
        "describe",
        "--always",
        "--dirty",
        "--exclude=*",
    ];
    // A source archive has no commit.
    let commit = output("git", &describe, "git")
        .ok()
        .filter(|commit| !commit.is_empty());
    commit.unwrap_or_else(|| "at an unknown commit".to_owned())
}

fn locked_version(package: &str) -> &'static str {
    let entry = format!("name = \"{package}\"\nversion = \"");
    let rest = include_str!("../../Cargo.lock").split_once(&entry);
    let version = rest.and_then(|(_, rest)| rest.split('"').next());
    version.expect("the package is a dependency")
}
