//! `cargo xtask image`: builds a confidential guest image twice, compares the files, and boots the
//! image in emulation, with a data disk, until its program prints a peer id.
//!
//! The guest has no network access. Packages come from the host's apt sources or from
//! `TDX_IMAGE_APT_SOURCES`. Debian 12 kernels cannot run in TDX guests, so a Debian 12 host uses
//! the next release from the same mirror.

use {
    crate::{
        cargo::{self, call},
        guest::{self, Guest},
    },
    std::{
        collections::BTreeSet,
        fs,
        io::{Error, Result},
        path::{Path, PathBuf},
        process::Command,
        time::Instant,
    },
};

pub(crate) fn run(root: &Path, runs: u32) -> Result<()> {
    let root = &root.canonicalize()?;
    guest::require_tools()?;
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
        pack.envs(guest::sources()?);
        call(&mut pack)?;
    }
    let files = compare(&images)?;
    println!("two builds gave the same {files} files");

    let mut ids = BTreeSet::new();
    // The first start creates the disk. Later ones find it as a killed guest has left it.
    let disk = directory.join("data.img");
    if disk.exists() {
        fs::remove_file(&disk)?;
    }
    for run in 1..=runs {
        let started = Instant::now();
        let id = Guest::boot(
            &images[0].join("mosaik-launch-tdx.sh"),
            &disk,
            ("RESTRICT", "1"),
        )?
        .id;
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
