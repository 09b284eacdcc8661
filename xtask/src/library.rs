//! The crates that make up the library, and the layers among and inside them.

/// One crate of the library.
pub(crate) struct Crate {
    /// The folder below `crates`.
    pub(crate) folder: &'static str,
    pub(crate) package: &'static str,
    /// The crates of this table that the crate may use, with everything that those may use.
    uses: &'static [&'static str],
    /// The crate's folders by layer, lowest first. Folders in one layer must not use each other.
    pub(crate) layers: &'static [&'static [&'static str]],
}

#[rustfmt::skip]
pub(crate) const CRATES: &[Crate] = &[
    Crate { folder: "peers", package: "mosaik-peers", uses: &[], layers: &[
        &["util"], &["transport"], &["peer"], &["tickets"], &["credentials"], &["discovery"], &["attestation"],
    ] },
    Crate { folder: "messaging", package: "mosaik-messaging", uses: &["mosaik-peers"], layers: &[
        &["channels", "functions", "streams"],
    ] },
    Crate { folder: "groups", package: "mosaik-groups", uses: &["mosaik-peers"], layers: &[
        &["lanes", "store", "sync"], &["founding"], &["driver"], &["replica"], &["applier"], &["registry"],
    ] },
    Crate { folder: "node", package: "mosaik-node", uses: &["mosaik-groups", "mosaik-messaging"], layers: &[
        &["derived", "prometheus"], &["keys"], &["cluster"], &["control", "environment"], &["inspect"],
    ] },
    Crate { folder: "collections", package: "mosaik-collections", uses: &["mosaik-node"], layers: &[
        &["wire"], &["machine"], &["reading"], &["replicated"], &["remote"], &["locks"], &["types"], &["claims"],
        &["migration"], &["client"], &["dynamic"],
    ] },
    Crate { folder: "topics", package: "mosaik-topics", uses: &["mosaik-node"], layers: &[
        &["client"],
    ] },
    Crate { folder: "tee", package: "mosaik-tee", uses: &["mosaik-collections"], layers: &[
        &["snp", "tdx"], &["zones"],
    ] },
    Crate { folder: "server", package: "mosaik-server", uses: &["mosaik-collections", "mosaik-topics"], layers: &[
        &["topics"], &["collections"], &["admin"],
    ] },
    Crate { folder: "mosaik", package: "mosaik", uses: &["mosaik-server", "mosaik-tee"], layers: &[
        &["functions", "groups", "streams", "tickets"], &["machines"], &["deployments", "gateway"],
    ] },
];

impl Crate {
    pub(crate) fn named(package: &str) -> Option<&'static Self> {
        CRATES.iter().find(|part| part.package == package)
    }

    /// Returns the crate whose source has the file `name`, and the file's path below `src`.
    pub(crate) fn of_file(name: &str) -> Option<(&'static Self, &str)> {
        let (folder, file) = name.strip_prefix("crates/")?.split_once("/src/")?;
        Some((CRATES.iter().find(|part| part.folder == folder)?, file))
    }

    /// Returns whether `package` is a crate of the library below this one.
    pub(crate) fn is_above(&self, package: &str) -> bool {
        let mut lower = self.uses.iter().filter_map(|name| Self::named(name));
        lower.any(|part| part.package == package || part.is_above(package))
    }
}

pub(crate) fn packages() -> impl Iterator<Item = &'static str> {
    CRATES.iter().map(|part| part.package)
}
