//! Allowed dependencies between packages. Licences and bans are in `deny.toml`.

use {super::Violation, crate::library::Crate, serde_json::Value, std::collections::BTreeSet};

/// Packages that must stay deterministic, and so cannot depend on any [`IMPURE`] crate.
pub(crate) const PURE: &[&str] = &[
    "mosaik-machines",
    "mosaik-primitives",
    "mosaik-protocol",
    "mosaik-sim",
    "mosaik-state",
    "near-intents-core",
    "zipnet-core",
];

/// Crates that provide runtimes, sockets, clocks or entropy, which break deterministic simulation.
const IMPURE: &[&str] = &["tokio", "iroh", "getrandom", "rand", "mio", "socket2"];

/// Crates that only the library and programs built on it may depend on directly.
const RUNTIME: &[&str] = &["tokio", "tokio-util", "iroh", "iroh-gossip", "iroh-relay"];

/// Allowed dependencies within the workspace. An unlisted package may depend only on `mosaik`.
const MAY_IMPORT: &[(&str, &[&str])] = &[
    ("mosaik-primitives", &[]),
    ("mosaik-macros", &[]),
    ("xtask", &[]),
    ("testkit", &[]),
    ("near-intents-core", &[]),
    ("zipnet-core", &[]),
    ("mosaik-attest", &["mosaik-primitives"]),
    ("mosaik-image", &["mosaik-attest", "mosaik-primitives"]),
    ("mosaik-jwt", &["mosaik-primitives"]),
    ("mosaik-relay", &["mosaik-jwt", "mosaik-primitives"]),
    ("mosaik-protocol", &["mosaik-primitives"]),
    ("mosaik-storage", &["mosaik-primitives", "mosaik-protocol"]),
    (
        "mosaik-state",
        &["mosaik-primitives", "mosaik-protocol", "mosaik-storage"],
    ),
    (
        "mosaik-machines",
        &["mosaik-primitives", "mosaik-protocol", "mosaik-state"],
    ),
    (
        "mosaik-sim",
        &[
            "mosaik-primitives",
            "mosaik-protocol",
            "mosaik-state",
            "mosaik-storage",
        ],
    ),
];

/// The packages that every crate of the library may use, besides the library's crates below it.
const BELOW_LIBRARY: &[&str] = &[
    "mosaik-attest",
    "mosaik-image",
    "mosaik-jwt",
    "mosaik-machines",
    "mosaik-macros",
    "mosaik-primitives",
    "mosaik-protocol",
    "mosaik-state",
    "mosaik-storage",
];

fn packages(metadata: &Value) -> Result<&[Value], String> {
    let packages = metadata["packages"]
        .as_array()
        .ok_or("cargo metadata lists no packages")?;
    Ok(packages)
}

fn text<'v>(value: &'v Value, key: &str) -> &'v str {
    value[key].as_str().unwrap_or_default()
}

/// Returns whether `package` is a workspace member, for which Cargo reports no `source`.
fn is_ours(package: &Value) -> bool {
    package["source"].is_null()
}

pub(crate) fn is_member(metadata: &Value, name: &str) -> bool {
    let members = packages(metadata).unwrap_or_default();
    members
        .iter()
        .any(|package| is_ours(package) && text(package, "name") == name)
}

/// Parses a line of `cargo tree`: `name v1.2.3 (origin)`.
fn name_and_version(line: &str) -> Option<(&str, &str)> {
    let mut words = line.split(' ');
    Some((words.next()?, words.next()?.strip_prefix('v')?))
}

/// Checks each package in `tree`, the unindented output of `cargo tree`.
pub(crate) fn check_packages(metadata: &Value, tree: &str) -> Result<Vec<Violation>, String> {
    let mut found = Vec::new();
    let built: BTreeSet<_> = tree.lines().filter_map(name_and_version).collect();
    for package in packages(metadata)? {
        let name = text(package, "name");
        // Skip packages that are not built: the metadata also lists disabled optional dependencies.
        if !built.contains(&(name, text(package, "version"))) {
            continue;
        }
        if is_ours(package) {
            found.extend(check_direction(package));
        } else if name == "mosaik" || name.starts_with("mosaik-") {
            found.push(Violation::new(name, "our own name, from a registry"));
        }
    }
    Ok(found)
}

/// Checks a workspace member's direct dependencies, except dev-dependencies.
fn check_direction(package: &Value) -> Vec<Violation> {
    let name = text(package, "name");
    let part = Crate::named(name);
    let layer = MAY_IMPORT.iter().find(|(layer, _)| *layer == name);
    let may_run = layer.is_none() || ["mosaik-relay", "testkit"].contains(&name);
    let dependencies = package["dependencies"]
        .as_array()
        .map_or_default(Vec::as_slice);
    dependencies
        .iter()
        .filter(|dependency| text(dependency, "kind") != "dev")
        .filter_map(|dependency| {
            let to = text(dependency, "name");
            let internal = to == "mosaik" || to.starts_with("mosaik-");
            let wrong = match layer {
                _ if RUNTIME.contains(&to) => !may_run,
                _ if to == "testkit" => !["mosaik-bench", "xtask"].contains(&name),
                _ if to.starts_with("near-intents") => name != "near-intents",
                _ if to.starts_with("zipnet") => name != "zipnet",
                Some((_, may)) => internal && !may.contains(&to),
                None if let Some(part) = part => {
                    internal && !part.is_above(to) && !BELOW_LIBRARY.contains(&to)
                }
                None if name == "mosaik-python" => {
                    internal && !["mosaik", "mosaik-cli", "mosaik-toolkit"].contains(&to)
                }
                None if to == "mosaik-cli" => !["mosaik-bench", "mosaik-examples"].contains(&name),
                None if to == "mosaik-toolkit" => {
                    let programs = ["mosaik-bft", "mosaik-cli", "near-intents", "zipnet"];
                    name != "mosaik-http" && !programs.contains(&name)
                }
                // Only behind a feature, because it needs a newer compiler.
                None if to == "mosaik-bft" => {
                    name != "near-intents" || dependency["optional"] != true
                }
                None if name == "mosaik-cli" => {
                    internal && !["mosaik", "mosaik-http", "mosaik-relay"].contains(&to)
                }
                None if name == "mosaik-http" => {
                    internal && !["mosaik", "mosaik-relay"].contains(&to)
                }
                None => internal && to != "mosaik",
            };
            wrong.then(|| Violation::new(name, format!("must not depend on {to}")))
        })
        .collect()
}

/// Checks a pure package's transitive dependencies, given as unindented `cargo tree` output in
/// which each line ends with the crate's features.
pub(crate) fn check_purity(package: &str, tree: &str) -> Vec<Violation> {
    // chrono reads the clock only with its feature `now`, which `clock` implies.
    let mut chrono = tree.lines().filter(|line| line.starts_with("chrono "));
    let has_clock = chrono.any(|line| line.split([' ', ',']).any(|word| word == "now"));
    IMPURE
        .iter()
        .filter(|impure| {
            tree.lines()
                .any(|line| line.split(' ').next() == Some(**impure))
        })
        .chain(has_clock.then_some(&"chrono's clock"))
        .map(|impure| Violation::new(package, format!("reaches {impure}")))
        .collect()
}

#[cfg(test)]
mod tests {
    use {super::*, serde_json::json};

    fn found(packages: &Value) -> Vec<String> {
        let metadata = json!({ "packages": packages });
        let names = packages
            .as_array()
            .unwrap()
            .iter()
            .map(|package| text(package, "name"));
        let tree: Vec<_> = names.map(|name| format!("{name} v1.0.0 (/x)")).collect();
        let found = check_packages(&metadata, &tree.join("\n")).unwrap();
        found.iter().map(ToString::to_string).collect()
    }

    fn ours(name: &str, kind: Option<&str>, to: &str) -> Value {
        let dependency = json!({ "name": to, "kind": kind });
        json!({ "name": name, "version": "1.0.0", "source": null,
                "dependencies": [dependency] })
    }

    fn theirs(name: &str) -> Value {
        json!({ "name": name, "version": "1.0.0", "source": "registry+x",
                "dependencies": [] })
    }

    #[test]
    fn forbidden_dependencies_are_reported() {
        for (from, to) in [
            ("mosaik-protocol", "tokio"),
            ("mosaik-storage", "iroh"),
            ("mosaik-protocol", "mosaik-storage"),
            ("mosaik-primitives", "mosaik"),
            ("mosaik-sim", "mosaik"),
            ("mosaik-bench", "mosaik-protocol"),
            ("mosaik", "testkit"),
            ("mosaik-peers", "mosaik"),
            ("mosaik-groups", "mosaik-messaging"),
            ("mosaik-topics", "mosaik-collections"),
            ("mosaik-server", "mosaik-tee"),
            ("mosaik-cli", "mosaik-node"),
            ("mosaik-cli", "near-intents-core"),
        ] {
            let expected = format!("{from}: must not depend on {to}");
            assert_eq!(found(&json!([ours(from, None, to)])), [expected]);
            assert!(
                found(&json!([ours(from, Some("dev"), to)])).is_empty(),
                "in tests"
            );
        }
        for (from, to) in [
            ("mosaik", "tokio"),
            ("mosaik-server", "mosaik-peers"),
            ("mosaik-bench", "iroh"),
            ("orders", "mosaik"),
        ] {
            assert!(
                found(&json!([ours(from, None, to)])).is_empty(),
                "{from} -> {to}"
            );
        }
    }

    #[test]
    fn our_names_must_not_come_from_a_registry() {
        let tree = json!([theirs("serde"), theirs("mosaik-macros")]);
        assert_eq!(
            found(&tree),
            ["mosaik-macros: our own name, from a registry"]
        );
    }

    #[test]
    fn packages_that_no_feature_builds_are_skipped() {
        let metadata = json!({ "packages": [theirs("mosaik")] });
        let found = check_packages(&metadata, "serde v1.0.0\nmosaik v2.0.0\n");
        assert_eq!(found, Ok(vec![]));
    }

    #[test]
    fn impure_packages_are_found_at_any_depth() {
        let tree =
            "mosaik-protocol v0.5.0 (/x)\nserde v1.0.0\ntokio-stream v1\ntokio v1.45.0 (*)\n";
        let found = check_purity("mosaik-protocol", tree);
        assert_eq!(found, [Violation::new("mosaik-protocol", "reaches tokio")]);
        assert!(check_purity("mosaik-protocol", "serde v1\ntokio-stream v1\n").is_empty());
    }

    #[test]
    fn chrono_is_impure_only_with_its_clock() {
        assert!(check_purity("core", "chrono v0.4.46 alloc\n").is_empty());
        let found = check_purity("core", "chrono v0.4.46 alloc,now,std\n");
        assert_eq!(found, [Violation::new("core", "reaches chrono's clock")]);
    }

    #[test]
    fn metadata_without_packages_is_an_error() {
        assert!(check_packages(&json!({}), "").is_err());
    }
}
