//! `cargo xtask notices`: lists the crates in the tool and the Python module. MPL-2.0 requires a binary to say where their source is.
//!
//! The list is a file in the repository, so that pip finds it when it builds a wheel.

use {
    crate::cargo,
    std::{collections::BTreeSet, path::Path},
};

pub(crate) const FILE: &str = "THIRD-PARTY";
const HEAD: &str = "\
The tool and the Python package contain the following crates, unmodified; some only on some systems.
Each line has a crate's licence and source. Their versions are in mosaik's Cargo.lock.

";

pub(crate) fn text(root: &Path) -> Result<String, String> {
    let arguments = "tree --locked -p mosaik-cli -p mosaik-python --features=mosaik-cli/attest --target=all \
                     --edges=normal,no-proc-macro --prefix=none --color=never --format={p}|{l}|{r}|";
    let tree = cargo::run(root, &arguments.split(' ').collect::<Vec<_>>())?;
    let lines = tree
        .lines()
        .filter(|it| !it.starts_with("mosaik"))
        .filter_map(|line| {
            let mut fields = line.split('|');
            let (name, licence, source) = (
                fields.next()?.split(' ').next()?,
                fields.next()?,
                fields.next()?,
            );
            Some(
                format!("{name}: {licence}, {source}")
                    .trim_end_matches([',', ' '])
                    .to_owned()
                    + "\n",
            )
        });
    Ok(HEAD.to_owned() + &String::from_iter(lines.collect::<BTreeSet<_>>()))
}
