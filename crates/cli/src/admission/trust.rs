//! [`Trust`]: the key set and revocations that tickets are checked against, and their files.

use {
    crate::{
        failure::Failure,
        files::{POLL_INTERVAL, Watched, in_file, read},
        session::say,
    },
    mosaik::{
        network::environment::anchored,
        tickets::{Jwt, KeySet, Revocations, VerifyingKey},
    },
    std::path::{Path, PathBuf},
};

/// A key set and a revocation list, each with the file that it was read from. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Trust {
    keys: Option<(PathBuf, KeySet)>,
    revocations: Option<(PathBuf, Revocations)>,
}

/// Reads the keys that verify tickets. An HMAC's key also signs them, so a file with one must be private.
pub(super) fn read_keys(path: &Path) -> Result<String, Failure> {
    let text = read(path)?;
    // Text that is not JSON is PEM, which has no such keys.
    let json: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    let mut keys = json["keys"].as_array().into_iter().flatten().chain([&json]);
    if keys.any(|key| key["kty"] == "oct") {
        mosaik::network::environment::check_private(path).map_err(|why| in_file(path, why))?;
    }
    Ok(text)
}

impl Trust {
    /// Reads the files. The key set's `name` defaults to its file's name without the extension.
    pub(crate) fn read(
        keys: Option<&Path>,
        name: Option<&str>,
        revocations: Option<&Path>,
    ) -> Result<Self, Failure> {
        let keys = keys.map(|path| {
            let stem = path.file_stem().unwrap_or_default().to_string_lossy();
            let keys = KeySet::new(name.unwrap_or(&stem), &read_keys(path)?);
            Ok::<_, Failure>((anchored(path), keys.map_err(|why| in_file(path, why))?))
        });
        let keys = keys.transpose()?;
        let revocations = revocations.map(|path| {
            let list = Revocations::new();
            revoke(&list, &read(path)?).map_err(|why| in_file(path, why))?;
            Ok::<_, Failure>((anchored(path), list))
        });
        let revocations = revocations.transpose()?;
        Ok(Self { keys, revocations })
    }

    /// Returns a validator that trusts the key set and the `fixed` keys. Fails if there is no key.
    pub(crate) fn policy(&self, mut fixed: Vec<VerifyingKey>) -> Result<Jwt, Failure> {
        let set = self.keys.as_ref().map(|(_, set)| set.clone());
        let policy = set.map(Jwt::with_jwks);
        let policy = policy.or_else(|| fixed.pop().map(Jwt::with_key));
        let policy = policy.ok_or_else(|| {
            Failure::new("a rule needs keys to check tickets with: keys=FILE or key=FILE")
        })?;
        let policy = fixed.into_iter().fold(policy, Jwt::add_key);
        let lists = self.revocations.iter().map(|(_, list)| list.clone());
        Ok(lists.fold(policy, Jwt::with_revocations))
    }

    /// Prints why each unusable key of the key set was skipped.
    pub(crate) fn report_skipped(&self) {
        if let Some((path, keys)) = &self.keys {
            for why in keys.skipped() {
                say!("{}: skipping {why}", path.display());
            }
        }
    }

    /// Applies changes to the files, and never returns. A problem with one file does not hold up the
    /// other.
    pub(crate) async fn follow(&self) {
        let (mut keys, mut revocations) =
            (watch(self.keys.as_ref()), watch(self.revocations.as_ref()));
        loop {
            if let Some((file, keys)) = &mut keys {
                let skipped = keys.skipped();
                file.poll(|text| keys.replace(text).map_err(|why| why.to_string()));
                if keys.skipped() != skipped {
                    self.report_skipped();
                }
            }
            if let Some((file, list)) = &mut revocations {
                file.poll(|text| revoke(list, text));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn watch<T>(read: Option<&(PathBuf, T)>) -> Option<(Watched<'_>, &T)> {
    let (path, value) = read?;
    Some((Watched::new(path)?, value))
}

/// Replaces the revocations in `list` with those in `text`.
fn revoke(list: &Revocations, text: &str) -> Result<(), String> {
    let read = Revocations::parse(text).and_then(|read| list.replace(read));
    read.map_err(|why| why.to_string())
}
