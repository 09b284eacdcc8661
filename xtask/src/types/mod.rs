//! `cargo xtask types [COUNT [FIRST]]`: generates serde types, compiles them, and checks them beside the last release's encoding.
//!
//! The checks are those of the test `types` in `mosaik-primitives`. This command also writes that test's sample, and what
//! the release makes of it.

mod grammar;

use {
    crate::{
        cargo::{self, call},
        release,
    },
    std::{fs, io::Result, path::Path},
};

const TEST: &str = "crates/primitives/tests/types";
/// The last release whose shapes had no exact part.
const RELEASE: &str = "a4585e67";
const SAMPLE: u64 = 24;
/// The compiler's memory limits the types in one program.
const BATCH: u64 = 100;

pub(crate) fn run(root: &Path, count: u64, first: u64) -> Result<()> {
    let root = root.canonicalize()?;
    let (test, project) = (root.join(TEST), root.join("target/types"));
    let manifest = release::mixed::extract(&root, RELEASE)?.join("crates/primitives/Cargo.toml");
    // Cargo would take the release's crate for a member of today's workspace, which encloses it.
    let rooted =
        fs::read_to_string(&manifest)?.replace("[package]", "[package]\nworkspace = \"../..\"");
    fs::write(manifest, rooted)?;
    fs::create_dir_all(project.join("src/bin"))?;
    fs::copy(root.join("Cargo.lock"), project.join("Cargo.lock"))?;
    fs::write(
        project.join("Cargo.toml"),
        include_str!("manifest.in").replace("RELEASE", RELEASE),
    )?;
    let check = |programs: &[String]| {
        for (at, cases) in programs.iter().enumerate() {
            let source =
                include_str!("program.in").replace("TEST", &format!("../../../../{TEST}")) + cases;
            fs::write(project.join(format!("src/bin/batch{at}.rs")), source)?;
        }
        let names: Vec<_> = (0..programs.len()).map(|at| format!("batch{at}")).collect();
        let cargo = |verb| {
            let mut command = cargo::fresh();
            command
                .current_dir(&project)
                .args([verb, "--quiet"])
                .env_remove("RUSTC_WORKSPACE_WRAPPER");
            command
        };
        call(cargo("build").args(names.iter().flat_map(|name| ["--bin", name])))?;
        names
            .iter()
            .try_for_each(|name| call(cargo("run").args(["--bin", name])))
    };

    fs::write(test.join("sample.in"), grammar::cases(0..SAMPLE))?;
    let kinds = format!("#[path = \"../../../../{TEST}/kinds.rs\"] mod kinds;\n");
    let both = "fn all() -> Vec<Case> { kinds::cases().into_iter().chain(cases()).collect() }\n";
    check(&[kinds + both + &grammar::cases(0..SAMPLE)])?;
    fs::copy(project.join("released.txt"), test.join("released.txt"))?;

    let batch = |first: u64| {
        "use cases as all;\n".to_owned() + &grammar::cases(first..count.min(first + BATCH))
    };
    let batches: Vec<_> = (first.max(SAMPLE)..count)
        .step_by(BATCH as usize)
        .map(batch)
        .collect();
    batches.chunks(2).try_for_each(check)
}

#[test]
fn the_sample_is_what_the_grammar_generates() {
    let sample = fs::read_to_string(Path::new("..").join(TEST).join("sample.in")).unwrap();
    assert!(
        sample == grammar::cases(0..SAMPLE),
        "run `cargo xtask types 0`"
    );
}
