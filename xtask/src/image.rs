//! `cargo xtask image`: builds a confidential guest image twice, compares the files, and boots the
//! image in emulation, with a data disk, until its program prints a peer id.
//!
//! The guest has no network access. Packages come from the host's apt sources or from
//! `TDX_IMAGE_APT_SOURCES`. Debian 12 kernels cannot run in TDX guests, so a Debian 12 host uses
//! the next release from the same mirror.

use {
    crate::cargo::{self, call},
    std::{
        collections::BTreeSet,
        fs,
        io::{BufRead, BufReader, Error, Result},
        path::{Path, PathBuf},
        process::{Child, Command, Stdio},
        sync::mpsc,
        time::{Duration, Instant},
    },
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

pub(crate) fn run(root: &Path, runs: u32) -> Result<()> {
    let root = &root.canonicalize()?;
    let missing: Vec<_> = TOOLS
        .iter()
        .filter(|(tool, _)| !is_installed(tool))
        .collect();
    if !missing.is_empty() {
        let missing = missing
            .iter()
            .map(|(tool, package)| format!("{tool} (Debian's package {package})"));
        let missing = missing.collect::<Vec<_>>().join(", ");
        return Err(Error::other(format!("not installed: {missing}")));
    }
    let built = cargo::fresh()
        .current_dir(root)
        // Use `--workspace`, because a subset would change features and rebuild dependencies.
        .args([
            "build",
            "--workspace",
            "--locked",
            "--bin",
            "mosaik",
            "--example",
            "pack",
        ])
        .status()?;
    if !built.success() {
        return Err(Error::other("the program was not built"));
    }
    let target = root.join("target");
    let directory = target.join("image");
    fs::create_dir_all(&directory)?;
    let images = ["first", "second"].map(|name| directory.join(name));
    // Strip debug information, which the emulated guest would have to unpack.
    let program = directory.join("mosaik");
    call(
        Command::new("strip")
            .arg("-o")
            .arg(&program)
            .arg(target.join("debug/mosaik")),
    )?;
    let sources = match std::env::var_os(SOURCES) {
        Some(_) => None,
        None => next_release(&directory)?,
    };
    // Both builds share the downloaded packages.
    let packages = images[1].join("packages");
    if !packages.exists() {
        fs::create_dir_all(&images[1])?;
        std::os::unix::fs::symlink("../first/packages", packages)?;
    }
    for image in &images {
        let mut pack = Command::new(target.join("debug/examples/pack"));
        pack.arg(image).arg(&program);
        pack.args(["beacon", "--network", "image", "--preset", "local"]);
        pack.env("TDX_IMAGE_DATA_DISK", "/data");
        if let Some(sources) = &sources {
            pack.env(SOURCES, sources);
        }
        call(&mut pack)?;
    }
    let files = compare(&images)?;
    println!("two builds gave the same {files} files");

    let deadline = testkit::seconds(BOOT_TIMEOUT.as_secs_f64());
    let mut ids = BTreeSet::new();
    // The first start creates the disk. Later ones find it as a killed guest has left it.
    let disk = directory.join("data.img");
    if disk.exists() {
        fs::remove_file(&disk)?;
    }
    for run in 1..=runs {
        let started = Instant::now();
        let id = Guest::start(&images[0], &disk)?.peer_id(deadline)?;
        println!(
            "start {run} of {runs}: {id} after {:.1?}",
            started.elapsed()
        );
        if !ids.insert(id) {
            return Err(Error::other("two guests have the same key"));
        }
    }
    Ok(())
}

/// If the host runs Debian 12, writes an apt source list for Debian 13 and returns its
/// path. Debian 12 already trusts the signing keys of Debian 13.
fn next_release(directory: &Path) -> Result<Option<PathBuf>> {
    // A system without this file is not Debian.
    let system = fs::read_to_string("/etc/os-release").unwrap_or_default();
    if !system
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
    let list = directory.join("next.list");
    fs::write(&list, format!("deb {mirror} trixie main\n"))?;
    Ok(Some(list))
}

fn is_installed(tool: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(tool).is_file())
}

/// Checks that both images are identical, and returns the number of files.
fn compare(images: &[PathBuf; 2]) -> Result<usize> {
    let [first, second] = images;
    let mut count = 0;
    for entry in fs::read_dir(first)? {
        let path = entry?.path();
        // Skip the directory of downloaded packages.
        if path.is_dir() {
            continue;
        }
        let name = path.file_name().unwrap_or_default();
        if fs::read(&path)? != fs::read(second.join(name))? {
            let name = name.display();
            return Err(Error::other(format!("{name} differs between two builds")));
        }
        count += 1;
    }
    Ok(count)
}

/// A virtual machine that is killed on drop.
struct Guest(Child);

impl Guest {
    fn start(image: &Path, disk: &Path) -> Result<Self> {
        let child = Command::new("sh")
            .arg(image.join("mosaik-launch-tdx.sh"))
            .env("EMULATE", "1")
            .env("RESTRICT", "1")
            .env("DATA_DISK", disk)
            .env("DATA_DISK_SIZE", "64M")
            .env("CPUS", "1")
            .env("MEMORY", "1G")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(Self(child))
    }

    fn peer_id(mut self, deadline: Duration) -> Result<String> {
        let console = self
            .0
            .stdout
            .take()
            .ok_or_else(|| Error::other("no console"))?;
        let (lines, said) = mpsc::sync_channel(64);
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(console).split(b'\n').map_while(Result::ok) {
                // Sending fails once the loop below has found the peer id and stopped listening.
                let _ = lines.send(String::from_utf8_lossy(&line).into_owned());
            }
        });
        let end = Instant::now() + deadline;
        let mut seen = Vec::new();
        let found = loop {
            let left = end.saturating_duration_since(Instant::now());
            let Ok(line) = said.recv_timeout(left) else {
                break None;
            };
            if let Some((_, id)) = line.split_once("peer id  ") {
                break Some(id.trim().to_owned());
            }
            seen.push(line);
        };
        drop((self, said));
        let ended = reader.join();
        ended.map_err(|_| Error::other("the console's reader failed"))?;
        found.ok_or_else(|| {
            let last = seen[seen.len().saturating_sub(40)..].join("\n");
            Error::other(format!("the guest did not print its peer id:\n{last}"))
        })
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        // The emulator may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
