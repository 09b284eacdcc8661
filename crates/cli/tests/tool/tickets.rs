//! Tests `mosaik ticket`.

use {
    crate::tool::Place,
    std::{fs, os::unix::fs::PermissionsExt},
    testkit::seconds,
};

const PEER: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";

/// Runs the tool, and returns `(true, stdout)` on success or `(false, stderr)` on failure.
fn run(place: &Place, args: &[&str]) -> (bool, String) {
    let mut tool = place.run(args);
    let is_ok = tool.wait(seconds(30)).success();
    let lines = if is_ok { tool.lines() } else { tool.said() };
    (is_ok, lines.join("\n"))
}

#[test]
fn a_ticket_is_issued_shown_and_checked() {
    let place = Place::new();
    let file = |name: &str| place.file(name).to_string_lossy().into_owned();
    let done = |args: &[&str]| {
        let (is_ok, text) = run(&place, args);
        assert!(is_ok, "{args:?}: {text}");
        text
    };
    let refused = |args: &[&str], why: &str| {
        let (is_ok, text) = run(&place, args);
        assert!(!is_ok && text.contains(why), "{args:?}: {text}");
    };
    let (key, keys, revoked) = (file("office.key"), file("office.jwks"), file("revoked"));
    let public = done(&["ticket", "key", "--id", "2026", &key]);
    let mode = fs::metadata(&key).expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "nobody else may read it");
    let again = done(&["ticket", "key", "--id", "2026", &key]);
    assert_eq!(again, public, "the shell has emptied the file with it");
    refused(
        &["ticket", "key", "--id", "2027", &key],
        "exists and was not changed",
    );
    fs::write(&keys, format!("\u{feff}{public}\r\n")).expect("written");

    let ticket = done(&[
        "ticket",
        "issue",
        "--key",
        &key,
        "--peer",
        PEER,
        "--issuer",
        "office",
        "--id",
        "7",
        "--claim",
        "plan=gold",
        "--claim",
        "seats=3",
    ]);
    let shown = done(&["ticket", "inspect", &ticket]);
    for part in ["\"plan\": \"gold\"", "\"seats\": 3", PEER, "EdDSA", "2026"] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    let verify = ["ticket", "verify", "--keys", &keys, &ticket];
    let good = done(&verify);
    assert!(
        good.starts_with("good until 2") && good.contains(PEER),
        "{good}"
    );
    let broken = format!("{}\r\n  {}\n", &ticket[..70], &ticket[70..]);
    assert_eq!(done(&["ticket", "verify", "--keys", &keys, &broken]), good);
    let with = |more: &[&'static str]| [&verify[..], more].concat();
    refused(&with(&["--issuer", "self"]), "the issuer is \"office\"");
    refused(&with(&["--audience", "all"]), "`aud`");
    // Use a valid but unrelated peer id: the public key from RFC 8032, section 7.1, test 2.
    let other = "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c";
    refused(
        &[&verify[..], &["--peer", other]].concat(),
        "does not belong",
    );
    fs::write(&revoked, "token 7").expect("written");
    refused(
        &[&verify[..], &["--revocations", &revoked]].concat(),
        "token 7",
    );

    // Passing the key set in place of the private key, or the reverse, must fail. The error
    // message must not reveal the secret.
    let secret = fs::read_to_string(&key).expect("a key");
    let secret = secret.split("\"d\":\"").nth(1).expect("it is secret")[..43].to_owned();
    refused(
        &["ticket", "issue", "--key", &keys, "--peer", PEER],
        "found a key set",
    );
    let (_, said) = run(&place, &["ticket", "verify", "--keys", &key, &ticket]);
    assert!(
        said.contains("office.key") && !said.contains(&secret),
        "{said}"
    );
}

/// Returns a key from the fixtures of `mosaik-jwt`.
fn fixture(path: &str) -> serde_json::Value {
    let all = include_str!("../../../jwt/tests/key_formats.json");
    let all: serde_json::Value = serde_json::from_str(all).expect("JSON");
    all.pointer(path).expect("a key").clone()
}

#[test]
fn a_token_of_a_provider_is_verified_with_its_rsa_key() {
    let place = Place::new();
    let file = |name: &str, text: &str| {
        fs::write(place.file(name), text).expect("written");
        place.file(name).to_string_lossy().into_owned()
    };
    let mut secret = fixture("/rsa/secret/jwk");
    secret["kid"] = "1".into();
    let key = file("key", &secret.to_string());
    let (_, set) = run(&place, &["ticket", "key", "--id", "1", &key]);
    for name in ["d", "p", "q", "dp", "dq", "qi"] {
        assert!(
            !set.contains(secret[name].as_str().expect("a number")),
            "{name}"
        );
    }
    let claim = format!("node={PEER}");
    let issue = [
        "ticket", "issue", "--key", &key, "--peer", PEER, "--claim", &claim,
    ];
    let (_, token) = run(&place, &issue);
    let verify = |keys: &str, claim| {
        let keys = file("keys", keys);
        run(
            &place,
            &[
                "ticket",
                "verify",
                "--keys",
                &keys,
                "--allow-any-account",
                "--peer-claim",
                claim,
                &token,
            ],
        )
    };
    let pem = |path| fixture(path).as_str().expect("PEM").to_owned();
    for (keys, claim, expected) in [
        (set.clone(), "node", "good until"),
        (pem("/rsa/public/chain"), "node", "good until"),
        (set, "nonce", "`nonce` names no peer"),
        (pem("/short/spki"), "node", "at least 2048 bits"),
    ] {
        let (is_ok, said) = verify(&keys, claim);
        assert!(said.contains(expected), "{said}");
        assert_eq!(is_ok, expected == "good until");
    }
}
