//! Prepares the building of guest images, and boots them in emulation.

use {
    std::{
        fs,
        io::{Error, Result},
        path::Path,
        process::Command,
        time::Duration,
    },
    testkit::{Process, piped, programs},
};

/// How long the guest may take to boot. This is generous because emulation is slow.
const BOOT_TIMEOUT: Duration = Duration::from_mins(3);
const TOOLS: &[(&str, &str)] = &[
    ("qemu-system-x86_64", "qemu-system-x86"),
    ("apt-get", "apt"),
    ("ldd", "libc-bin"),
    ("strip", "binutils"),
];

/// The environment variable that overrides the host's apt sources.
const SOURCES: &str = "TDX_IMAGE_APT_SOURCES";

pub(crate) fn require_tools() -> Result<()> {
    let missing: Vec<_> = TOOLS
        .iter()
        .filter(|(tool, _)| programs::on_path(tool).is_none())
        .collect();
    if !missing.is_empty() {
        let missing = missing
            .iter()
            .map(|(tool, package)| format!("{tool} (Debian's package {package})"));
        let missing = missing.collect::<Vec<_>>().join(", ");
        return Err(Error::other(format!("not installed: {missing}")));
    }
    Ok(())
}

/// If the host runs Debian 12, returns the variable that selects Debian 13, unless it is set.
/// Debian 12 already trusts the signing keys of Debian 13.
pub(crate) fn sources() -> Result<Option<(&'static str, String)>> {
    // A system without this file is not Debian.
    let system = fs::read_to_string("/etc/os-release").unwrap_or_default();
    if std::env::var_os(SOURCES).is_some()
        || !system
            .lines()
            .any(|line| line == "VERSION_CODENAME=bookworm")
    {
        return Ok(None);
    }
    let output = Command::new("apt-get")
        .args([
            "indextargets",
            "--format",
            "$(REPO_URI)",
            "Created-By: Packages",
        ])
        .args(["Origin: Debian", "Codename: bookworm", "Component: main"])
        .output()?;
    let mirrors = String::from_utf8_lossy(&output.stdout);
    let Some(mirror) = mirrors.lines().next() else {
        let why = "apt has no Debian 12 mirror to fetch a newer kernel from";
        return Err(Error::other(format!(
            "{why}: apt-get update, or name one in {SOURCES}"
        )));
    };
    Ok(Some((SOURCES, format!("deb {mirror} trixie main"))))
}

/// A virtual machine that is killed on drop.
pub(crate) struct Guest {
    pub(crate) id: String,
    _emulator: Process,
}

impl Guest {
    /// Runs a launch script with one more variable, and waits until the guest prints its peer id.
    pub(crate) fn boot(script: &Path, disk: &Path, variable: (&str, &str)) -> Result<Self> {
        let emulator = Process::start(
            piped(&mut Command::new("sh"))
                .arg(script)
                .env("DATA_DISK", disk)
                .envs([
                    ("EMULATE", "1"),
                    ("DATA_DISK_SIZE", "64M"),
                    ("CPUS", "1"),
                    ("MEMORY", "1G"),
                    variable,
                ]),
        );
        let id = emulator.written_within(testkit::seconds(BOOT_TIMEOUT.as_secs_f64()), |lines| {
            lines
                .iter()
                .find_map(|line| Some(line.split_once("peer id  ")?.1.trim().to_owned()))
        });
        let id = id.ok_or_else(|| {
            let seen = [emulator.lines(), emulator.said()].concat();
            let last = seen[seen.len().saturating_sub(40)..].join("\n");
            Error::other(format!("the guest did not print its peer id:\n{last}"))
        })?;
        Ok(Self {
            id,
            _emulator: emulator,
        })
    }
}
