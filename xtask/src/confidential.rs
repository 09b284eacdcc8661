//! `cargo xtask confidential`: copies `examples/confidential`, and runs it in emulation with the simulated
//! vendor. The host program must admit its own guest, and refuse one in which a line has changed.

use {
    crate::{
        cargo::{self, call},
        guest::{self, Guest},
    },
    std::{
        fs,
        io::{Error, Result},
        net::UdpSocket,
        path::Path,
        process::Command,
    },
};

const IMAGE: &str = "target/debug/tdx-artifacts/confidential/debian/confidential-launch-tdx.sh";

pub(crate) fn run(root: &Path) -> Result<()> {
    guest::require_tools()?;
    let root = root.canonicalize()?;
    let copy = &root.join("target/confidential");
    fs::create_dir_all(copy)?;
    call(
        Command::new("cp")
            .current_dir(root.join("examples/confidential"))
            .args(["-r", "Cargo.toml", "build.rs", "src", "../../Cargo.lock"])
            .arg(copy),
    )?;

    let (guest, address) = build_and_start(copy, "first")?;
    expect(copy, "first", &address, Ok("1"))?;
    expect(copy, "first", &address, Ok("2"))?;
    drop(guest);

    let source = copy.join("src/guest.rs");
    fs::write(
        &source,
        fs::read_to_string(&source)?.replace("+ 1)", "+ 10)"),
    )?;
    let (_guest, address) = build_and_start(copy, "second")?;
    expect(copy, "first", &address, Err("RTMR2"))?;
    // The count also shows that the refused guest never got the word.
    expect(copy, "second", &address, Ok("10"))
}

/// Builds the package, keeps its host program as `name`, and returns the running guest with its address.
fn build_and_start(copy: &Path, name: &str) -> Result<(Guest, String)> {
    call(
        cargo::fresh()
            .current_dir(copy)
            .args(["build", "--features=simulated", "--target-dir=target"])
            .envs(guest::sources()?),
    )?;
    let (host, disk) = (copy.join(name), copy.join("data.img"));
    fs::copy(copy.join("target/debug/host"), &host)?;
    if disk.exists() {
        fs::remove_file(&disk)?;
    }
    call(Command::new(host).current_dir(copy).arg("disk").arg(&disk))?;
    let address = UdpSocket::bind("127.0.0.1:0")?.local_addr()?;
    let guest = Guest::boot(
        &copy.join(IMAGE),
        &disk,
        ("UDP_PORT", &address.port().to_string()),
    )?;
    println!("the {name} guest is {}", guest.id);
    Ok((guest, address.to_string()))
}

/// Runs a host program, which must print this count or fail with this cause.
fn expect(
    copy: &Path,
    host: &str,
    address: &str,
    expected: std::result::Result<&str, &str>,
) -> Result<()> {
    let output = Command::new(copy.join(host))
        .current_dir(copy)
        .args(["count", address, "apple"])
        .output()?;
    let [printed, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    print!("the {host} host program: {printed}{errors}");
    match expected {
        Ok(count) if output.status.success() && printed.trim() == count => Ok(()),
        Err(cause) if !output.status.success() && errors.contains(cause) => Ok(()),
        _ => Err(Error::other(format!("expected {expected:?}"))),
    }
}
