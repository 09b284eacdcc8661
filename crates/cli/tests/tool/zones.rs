//! `mosaik zone`, with guests on simulated processors.

use {
    crate::tool::Place,
    mosaik::{
        Network,
        network::Preset,
        tdx::{CollateralService, CollateralStore, TrustAnchor},
        tee::testing::{Publication, Vendor},
        zones::Zone,
    },
    serde_json::{Value, json},
    std::{fs, os::unix::fs::PermissionsExt, time::SystemTime},
    testkit::{Process, seconds},
    tokio::runtime::Runtime,
};

/// Returns the exit code and everything that the tool has printed.
fn outcome(mut tool: Process) -> (Option<i32>, String) {
    let code = tool.wait(seconds(100)).code();
    (code, [tool.lines(), tool.said()].concat().join("\n"))
}

fn assert_ends(tool: Process, code: i32, text: &str) -> String {
    let (found, output) = outcome(tool);
    assert!(
        found == Some(code) && output.contains(text),
        "{found:?}: {output}"
    );
    output
}

fn zone(place: &Place, command: &str, options: &[&str]) -> std::process::Command {
    let mut command = place.command(&["zone", command]);
    command.arg(place.file("vault")).args(options);
    command
}

/// Saves rules as an editor on Windows would.
fn save_rules(place: &Place, rules: &Value) {
    let json = serde_json::to_string_pretty(&json!({ "name": "vault", "rules": rules }));
    let text = format!("\u{feff}{}\r\n", json.expect("JSON").replace('\n', "\r\n"));
    fs::write(place.file("vault/zone.json"), text).expect("written");
}

fn image() -> Value {
    let zeros = "00".repeat(48);
    json!({ "name": "1.0\u{1b}[2J", "mrtd": zeros, "rtmr0": "any", "rtmr1": format!("0x{zeros}"), "rtmr2": zeros })
}

#[test]
fn mistakes_in_the_owners_files_are_named() {
    let place = Place::new();
    let run = |command, options: &[&str]| Process::start(&mut zone(&place, command, options));
    assert_ends(run("create", &["--name", "vault"]), 0, "owner");
    let key = place.file("vault/owner.key");
    assert_eq!(
        fs::metadata(&key).expect("there").permissions().mode() & 0o077,
        0
    );
    assert_ends(
        run("create", &["--name", "vault"]),
        1,
        "owner.key: the file exists",
    );
    assert_ends(run("show", &[]), 1, "run `mosaik zone sign`");
    let corridor = json!({ "name": "way", "zones": ["ab".repeat(32)] });
    for (rules, why) in [
        (json!({}), "no image is listed"),
        (
            json!({ "images": [image()], "revokd": [] }),
            "unknown field `revokd`",
        ),
        (
            json!({ "images": [{ "name": "1.0", "mrtd": "00".repeat(48) }] }),
            "missing field `rtmr1`",
        ),
        (
            json!({ "images": [image()], "revoked": ["procesor 00"] }),
            "the revocation \"procesor 00\"",
        ),
        (
            json!({ "images": [image()], "corridors": [corridor] }),
            "does not contain this zone",
        ),
    ] {
        save_rules(&place, &rules);
        assert_ends(run("sign", &[]), 1, why);
    }
    for (text, why) in [
        ("{ // ours\n}", "no comments"),
        ("```json\n{}\n```", "Markdown fence"),
    ] {
        fs::write(place.file("vault/zone.json"), text).expect("written");
        assert_ends(run("sign", &[]), 1, why);
    }
    save_rules(&place, &json!({ "images": [image()] }));
    assert_ends(run("sign", &["--valid-for", "90"]), 2, "needs a unit");
    assert_ends(run("sign", &[]), 0, "version   1");
    assert_ends(run("sign", &[]), 0, "version   2");
    assert_ends(
        run("sign", &["--manifest-version", "2"]),
        2,
        "version 2 is in use",
    );
    assert!(!assert_ends(run("show", &[]), 0, "image     1.0").contains('\u{1b}'));
    let path = place.file("vault/manifest.json");
    let changed = fs::read_to_string(&path)
        .expect("read")
        .replace("\"version\": 2", "\"version\": 3");
    fs::write(path, changed).expect("written");
    assert_ends(run("show", &[]), 1, "was changed after signing");
}

#[test]
fn signing_fails_unless_an_image_pins_rtmr0_or_opts_out() {
    let place = Place::new();
    let run = |command, options: &[&str]| Process::start(&mut zone(&place, command, options));
    assert_ends(run("create", &["--name", "vault"]), 0, "owner");
    let mut omitted = image();
    omitted.as_object_mut().expect("an object").remove("rtmr0");
    save_rules(&place, &json!({ "images": [omitted] }));
    assert!(!assert_ends(run("sign", &[]), 1, "has no `rtmr0`").contains('\u{1b}'));
    for (rtmr0, code, text) in [
        ("any", 0, "version   1"),
        (&*"ab".repeat(48), 0, "rtmr0   abab"),
        ("all", 1, "96 hexadecimal digits or \"any\""),
    ] {
        let mut image = image();
        image["rtmr0"] = rtmr0.into();
        save_rules(&place, &json!({ "images": [image] }));
        assert!(!assert_ends(run("sign", &[]), code, text).contains("WARN"));
    }
}

#[test]
fn the_owner_founds_updates_and_recovers_a_zone() {
    let (place, vendor, runtime) = (
        Place::keyed(),
        Vendor::new(),
        Runtime::new().expect("a runtime"),
    );
    let server = vendor
        .serve(&Publication::at(SystemTime::now().into()))
        .expect("served");
    let TrustAnchor::Test(root) = vendor.anchor() else {
        panic!("the vendor is simulated");
    };
    fs::write(place.file("root.der"), root).expect("written");
    let root = place.file("root.der").display().to_string();
    let run = |command, options: &[&str]| Process::start(&mut zone(&place, command, options));
    let created = assert_ends(
        run("create", &["--name", "vault", "--test-root", &root]),
        0,
        "owner",
    );
    let owner = created
        .lines()
        .find_map(|line| line.strip_prefix("owner"))
        .expect("printed");
    save_rules(&place, &json!({ "images": [image()] }));
    assert_ends(run("sign", &[]), 0, "version   1");

    let collateral = CollateralStore::new(vendor.anchor());
    CollateralService::at(&server.url())
        .expect("a URL")
        .supply(&collateral);
    let vault = Zone::new("vault", owner.parse().expect("a key")).with_collateral(collateral);
    let parent = Network::builder("exchange")
        .with_network_key(testkit::NETWORK_KEY)
        .with_preset(Preset::Isolated)
        .build();
    let parent = std::sync::Arc::new(runtime.block_on(parent).expect("started"));
    let address = parent.local().addr();
    let peer = format!(
        "{}@{}",
        address.id,
        address.ip_addrs().next().expect("bound")
    );
    let contact = |command, server: &str, timeout| {
        let mut command = zone(
            &place,
            command,
            &["-n", "exchange", "--peer", &peer, "--timeout", timeout],
        );
        Process::start(command.env("MOSAIK_PCCS_URL", server))
    };
    let join = || {
        let (vault, parent, device, directory) = (
            vault.clone(),
            parent.clone(),
            vendor.device(),
            place.file("data"),
        );
        runtime.spawn(async move {
            vault
                .join(&parent, None)
                .with_source(device)
                .with_data_dir(directory)
                .await
        })
    };
    let joining = join();
    assert_ends(contact("found", "off", "4"), 124, "no collateral");
    assert_ends(
        contact("recover", &server.url(), "90"),
        1,
        "no guest has a keyring",
    );
    assert_ends(
        contact("found", &server.url(), "90"),
        0,
        "the zone is founded",
    );
    let member = runtime
        .block_on(joining)
        .expect("no panic")
        .expect("joined");
    assert_ends(run("sign", &[]), 0, "version   2");
    assert_ends(contact("publish", &server.url(), "90"), 0, "version 2");
    assert_ends(
        contact("status", &server.url(), "90"),
        0,
        "manifest 2  member, secret 2",
    );

    let mut files = fs::read_dir(place.file("data")).expect("listed").flatten();
    let is_cache = |file: fs::DirEntry| file.file_name().to_string_lossy().contains("collateral");
    assert!(
        files.any(is_cache),
        "a guest can restart while the vendor is unreachable"
    );

    runtime.block_on(member.close());
    let joining = join();
    assert_ends(contact("found", &server.url(), "90"), 1, "founded before");
    assert_ends(contact("recover", &server.url(), "90"), 0, "running");
    let member = runtime
        .block_on(joining)
        .expect("no panic")
        .expect("joined");
    assert_eq!(member.secret_number(), 3);
}
