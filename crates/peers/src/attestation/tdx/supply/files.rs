//! [`Files`]: collateral that an operator puts on a machine without access to a server.

use {
    crate::util::variables,
    chrono::Utc,
    mosaik_attest::{
        Refusal,
        tdx::{Collateral, CollateralStore, MAX_BUNDLE},
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        fs::{self, File},
        io::{self, Read},
        path::{Path, PathBuf},
        time::SystemTime,
    },
};

/// The environment variable that names a file with collateral, or a directory of `.json` files.
/// Nodes read the files again when they change. See [`Collateral::all_from_json`] for the formats.
pub const COLLATERAL_ENV: &str = "MOSAIK_TDX_COLLATERAL";

/// A file's length and the time of its last change.
type Stamp = (u64, Option<SystemTime>);

#[derive(Clone, Debug)]
pub(super) struct Files {
    path: PathBuf,
    /// The files that need not be read again unless they change, each with its problems.
    read: BTreeMap<PathBuf, (Stamp, Vec<String>)>,
    /// The problems that have been reported and still exist.
    reported: BTreeSet<String>,
}

impl Files {
    pub(super) fn from_env() -> Option<Self> {
        Some(Self {
            path: crate::util::paths::anchored(variables::unquoted(COLLATERAL_ENV)?),
            read: BTreeMap::new(),
            reported: BTreeSet::new(),
        })
    }

    /// Adds the content of new and changed files to the store, and warns once about each problem.
    pub(super) fn load(&mut self, store: &CollateralStore) {
        let mut problems = BTreeSet::new();
        let mut note = |path: &Path, why: &str| {
            problems.insert(format!("{}: {why}", path.display()));
        };
        let files = self.list().unwrap_or_else(|why| {
            note(&self.path, &why.to_string());
            Vec::new()
        });
        let mut before = core::mem::take(&mut self.read);
        for file in files {
            let known = before.remove(&file);
            match load_file(&file, known, store) {
                Ok(read) => {
                    for why in &read.1 {
                        note(&file, why);
                    }
                    self.read.insert(file, read);
                }
                Err(why) => note(&file, &why.to_string()),
            }
        }
        for problem in problems.difference(&self.reported) {
            warn!("collateral from {COLLATERAL_ENV} is not used: {problem}");
        }
        self.reported = problems;
    }

    fn list(&self) -> io::Result<Vec<PathBuf>> {
        if !self.path.is_dir() {
            return Ok(vec![self.path.clone()]);
        }
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let path = entry?.path();
            if (path.extension()).is_some_and(|extension| extension.eq_ignore_ascii_case("json")) {
                files.push(path);
            }
        }
        files.sort();
        Ok(files)
    }
}

/// Loads a file unless it is `known` and unchanged. An error means that it should be tried again
/// even if it does not change.
fn load_file(
    file: &Path,
    known: Option<(Stamp, Vec<String>)>,
    store: &CollateralStore,
) -> io::Result<(Stamp, Vec<String>)> {
    let metadata = fs::metadata(file)?;
    let stamp = (metadata.len(), metadata.modified().ok());
    if let Some(known) = known.filter(|(known, _)| *known == stamp) {
        return Ok(known);
    }
    let mut json = Vec::new();
    (File::open(file)?.take(MAX_BUNDLE as u64 + 1)).read_to_end(&mut json)?;
    let all = match Collateral::all_from_json(&json) {
        Ok(all) => all,
        Err(why) => return Ok((stamp, vec![why.to_string()])),
    };
    let (mut problems, mut too_early) = (Vec::new(), None);
    for collateral in all {
        let family = collateral.family();
        match store.add(collateral, Utc::now()) {
            Ok(_) => {}
            Err(why @ Refusal::CollateralFromTheFuture(_)) => too_early = Some(why),
            Err(why) => problems.push(format!("family {family}: {why}")),
        }
    }
    too_early.map_or(Ok((stamp, problems)), |why| Err(io::Error::other(why)))
}
