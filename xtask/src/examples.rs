//! The example programs of the workspace.

use {crate::cargo, serde_json::Value, std::path::Path};

/// These are servers, which do not end by themselves. Their tests run them.
const SERVERS: [&str; 3] = ["bank", "ledger", "sequencer"];

/// The names of the example programs that run without arguments, sorted.
pub(crate) fn list(root: &Path) -> Result<Vec<String>, String> {
    Ok(in_metadata(&cargo::metadata(root, "--no-deps")?))
}

/// Returns the program names of all packages under `examples/`, given `cargo metadata` output.
fn in_metadata(metadata: &Value) -> Vec<String> {
    let root = Path::new(text(&metadata["workspace_root"])).join("examples");
    let mut examples: Vec<_> = array(&metadata["packages"])
        .iter()
        .filter(|package| Path::new(text(&package["manifest_path"])).starts_with(&root))
        .flat_map(|package| array(&package["targets"]))
        .filter(|target| text(&target["kind"][0]) == "bin")
        .map(|target| text(&target["name"]).to_owned())
        .filter(|name| !SERVERS.contains(&name.as_str()))
        .collect();
    examples.sort();
    examples
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn array(value: &Value) -> &[Value] {
    value.as_array().map_or_default(Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use {super::*, serde_json::json};

    #[test]
    fn examples_are_the_binaries_in_the_examples_folder() {
        let target = |kind: &str, name: &str| json!({ "kind": [kind], "name": name });
        let metadata = json!({ "workspace_root": "/w", "packages": [
            {
                "manifest_path": "/w/crates/cli/Cargo.toml",
                "targets": [target("bin", "tool")],
            },
            {
                "manifest_path": "/w/examples/Cargo.toml",
                "targets": [target("bin", "b"), target("bin", "a"), target("bin", "bank"), target("test", "t")],
            },
        ]});
        assert_eq!(in_metadata(&metadata), ["a", "b"]);
    }
}
