//! `.ci/cache` must save work, and never change what a checkout builds.

use {
    std::{fs, path::Path, process::Command},
    testkit::{TempDir, programs},
};

const MANIFEST: &str = r#"package = { name = "app", edition = "2024" }
workspace = { exclude = ["patches"] }
bin = [{ name = "app", path = "main.rs" }]
dependencies = { helper = { path = "patches/helper" } }
"#;
const HELPER_MANIFEST: &str = r#"package = { name = "helper", edition = "2024" }
lib = { path = "lib.rs" }
"#;
/// The source of the workspace looks older than any build, as it does in a clone that was made earlier.
const SCRIPT: &str = r#"set -e
touch -t 200001010000 main.rs
"$0" restore
cargo build --offline --color=never --message-format=json >builds
"$0" save <builds
target/debug/app"#;

/// Builds and runs a fresh checkout that prints both numbers. Returns whether its dependency came from the cache.
fn is_reused(cache: &Path, own: u8, dependency: u8) -> bool {
    let checkout = TempDir::new("checkout");
    fs::create_dir_all(checkout.file("patches/helper")).unwrap();
    let main = format!(r#"fn main() {{ print!("{own} {{}}", helper::NUMBER) }}"#);
    let helper = format!("pub const NUMBER: u8 = {dependency};");
    for (name, text) in [
        ("Cargo.toml", MANIFEST),
        ("main.rs", &main),
        ("patches/helper/Cargo.toml", HELPER_MANIFEST),
        ("patches/helper/build.rs", "fn main() {}"),
        ("patches/helper/lib.rs", &helper),
    ] {
        fs::write(checkout.file(name), text).unwrap();
    }
    let output = Command::new("bash")
        .args(["-c", SCRIPT])
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.ci/cache"))
        .current_dir(checkout.path())
        .env("MOSAIK_CI_CACHE", cache)
        .envs([
            ("CARGO_TARGET_DIR", "target"),
            ("CARGO_BUILD_BUILD_DIR", "target"),
        ])
        .output()
        .unwrap();
    let expected = format!("\n{own} {dependency}");
    assert!(output.stdout.ends_with(expected.as_bytes()), "{output:?}");
    !String::from_utf8_lossy(&output.stderr).contains("Compiling helper")
}

#[test]
fn only_an_intact_build_of_an_unchanged_dependency_is_reused() {
    if !programs::has("bash") {
        return;
    }
    let home = TempDir::new("cache");
    let cache = &home.file("a cache");
    assert!(!is_reused(cache, 1, 1));
    assert!(is_reused(cache, 2, 1));
    assert!(!is_reused(cache, 2, 2));

    let archives: Vec<_> = fs::read_dir(cache).unwrap().flatten().collect();
    assert_eq!(archives.len(), 1, "an outdated archive is removed");
    let archive = archives[0].path();
    let whole = fs::read(&archive).unwrap();
    let mut altered = whole.clone();
    altered[whole
        .windows(6)
        .position(|bytes| bytes == b"NUMBER")
        .unwrap()] ^= 1;
    for damaged in [&altered, &whole[..whole.len() / 3], &[]] {
        fs::write(&archive, damaged).unwrap();
        assert!(!is_reused(cache, 2, 2));
    }
    assert!(is_reused(cache, 3, 2));
    for unusable in [Path::new(""), &archive.join("below a file")] {
        assert!(!is_reused(unusable, 3, 2));
    }
}
