//! Tests that a node with an unsafe or wrong configuration exits and names the cause.

use crate::{chain::Chain, market::Market};

#[test]
fn misconfigured_nodes_exit_with_the_cause() {
    let chain = Chain::start(&[]);
    let (key, north) = (vec![chain.credentials(0)], vec!["north".to_owned()]);
    let other_chain = "serves the chain `simulated`, but `chain_id` is `mainnet`";
    let no_contract = "`contract` is not a verifier: the chain has no account `intent.near`";
    let public = mosaik::SecretKey::generate().public();
    let mainnet = format!("mainnet\"\nauctioneer_key = '{public}'");
    let real = ("simulated\"\ndemo = true", mainnet.as_str());
    let typo = ("intents.near", "intent.near");
    chain.set_gas_money(1, 5);
    chain.limit_key(2, "intents.near", "execute_intents", 7);
    chain.limit_key(3, "intents.near", "ft_withdraw", 5000);
    chain.limit_key(4, "wrap.near", "execute_intents", 5000);
    let with_key = |key, cause| ("relayer", vec![chain.credentials(key)], ("", ""), cause);
    let foreign = vec![chain.credentials(0), "--account=a.near".to_owned()];
    let directory = testkit::TempDir::new("keys");
    crate::market::write_secret(&directory.file("keys"), crate::client::KEYS[0]);
    let remote = vec!["--listen=192.0.2.1:0".to_owned()];
    let api_keys = format!("--api-keys={}", directory.file("keys").display());
    let in_clear = [remote.clone(), vec![api_keys]].concat();
    for (role, options, (from, to), cause) in [
        ("gateway", remote, ("", ""), "--api-keys is required"),
        ("gateway", in_clear, ("", ""), "--http-plain"),
        ("relayer", key.clone(), real, other_chain),
        ("relayer", key, typo, no_contract),
        ("relayer", Vec::new(), real, "needs --credentials"),
        ("relayer", foreign, ("", ""), "is not an access key of"),
        with_key(1, "balance is 0.005 NEAR"),
        with_key(2, "the allowance of ed25519:"),
        with_key(3, "no permission"),
        with_key(4, "no permission"),
        ("auctioneer", Vec::new(), real, "needs --group-secret"),
        ("solver", north, real, "only on a simulated chain"),
        ("user", Vec::new(), real, "only on a simulated chain"),
    ] {
        let mut market = Market::configured("mistakes", "main", "simulated");
        market.replace_in_config(from, to);
        market.start(role, role, &chain.address, &options);
        market.nodes.wait_for_failure(role);
        market.nodes.wait_for_line(role, cause);
    }
}

#[cfg(unix)]
#[test]
fn secret_files_that_everybody_can_read_are_refused() {
    use std::{fs, os::unix::fs::PermissionsExt};

    let mut market = Market::configured("public-files", "main", "simulated");
    // Other users must be able to reach the file, so not below `TMPDIR`.
    let public = tempfile::NamedTempFile::new_in("/tmp").unwrap();
    let file = public.path();
    fs::write(file, crate::market::SECRET).unwrap();
    fs::set_permissions(file, fs::Permissions::from_mode(0o644)).unwrap();
    for (role, option) in [
        ("auctioneer", "--group-secret"),
        ("gateway", "--api-keys"),
        ("relayer", "--credentials"),
    ] {
        let option = format!("{option}={}", file.display());
        market.start(role, role, "127.0.0.1:0", &[option]);
        market.nodes.wait_for_failure(role);
        market.nodes.wait_for_line(role, "chmod");
    }
}

#[test]
fn invalid_network_options_exit_with_code_2() {
    for (option, preset, cause) in [
        ("--peer=host", "moon", "ID@HOST:PORT"),
        ("--relay=host", "moon", "a relay URL"),
        ("--bind=127.0.0.1:0", "moon", "MOSAIK_PRESET"),
        ("--bind=192.0.2.1:0", "local", "mosaik key create"),
    ] {
        let mut command = std::process::Command::new(crate::nodes::PROGRAM);
        command
            .args(["auctioneer", "mistakes", option])
            .env("MOSAIK_PRESET", preset);
        let mut node = testkit::Process::start(testkit::piped(&mut command));
        assert_eq!(node.wait(testkit::seconds(60)).code(), Some(2));
        assert!(node.said().concat().contains(cause), "{:?}", node.said());
    }
}
