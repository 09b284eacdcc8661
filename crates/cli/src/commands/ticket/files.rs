//! Reads the files with keys and revocations, for `mosaik ticket` and `mosaik relay` alike.

use {
    crate::failure::Failure,
    core::fmt::Display,
    mosaik::tickets::{Jwt, KeySet, Revocations},
    std::{
        fs::{File, OpenOptions},
        io::{self, Read, Write},
        path::Path,
    },
};

/// The maximum number of bytes read from a file or standard input.
const MAX_TEXT: u64 = 16 << 20;

/// The keys and revocations that tickets are checked against.
pub(crate) struct Trust {
    pub(crate) keys: KeySet,
    pub(crate) revocations: Revocations,
}

impl Trust {
    pub(crate) fn read(keys: &Path, revocations: Option<&Path>) -> Result<Self, Failure> {
        let trust = Self {
            keys: KeySet::new("keys", &read(keys)?).map_err(|why| in_file(keys, why))?,
            revocations: Revocations::new(),
        };
        if let Some(path) = revocations {
            let revoked = trust.revoke(&read(path)?);
            revoked.map_err(|why| in_file(path, why))?;
        }
        Ok(trust)
    }

    /// Replaces the revocations with those in `text`.
    pub(crate) fn revoke(&self, text: &str) -> Result<(), String> {
        let read = Revocations::parse(text).and_then(|read| self.revocations.replace(read));
        read.map_err(|why| why.to_string())
    }

    pub(crate) fn policy(&self, peer_claim: Option<&str>) -> Jwt {
        let policy = Jwt::with_jwks(self.keys.clone()).with_revocations(self.revocations.clone());
        peer_claim.into_iter().fold(policy, Jwt::with_peer_claim)
    }

    /// Prints why each unusable key of the file at `path` was skipped.
    pub(crate) fn report_skipped(&self, path: &Path) {
        for why in self.keys.skipped() {
            crate::session::say!("{}: skipping {why}", path.display());
        }
    }
}

/// Writes a line to a new file that only its owner can read. Fails if the file exists.
pub(crate) fn create_secret_file(path: &Path, line: &str) -> Result<(), Failure> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.write(true).create_new(true).open(path);
    let written = file.and_then(|mut file| {
        writeln!(file, "{line}")?;
        file.sync_all()
    });
    written.map_err(|error| in_file(path, error))
}

pub(crate) fn in_file(path: &Path, why: impl Display) -> Failure {
    Failure::new(format!("{}: {why}", path.display()))
}

/// Reads a text file in UTF-8, or in UTF-16 with a byte-order mark.
pub(crate) fn read(path: &Path) -> Result<String, Failure> {
    let text = File::open(path).and_then(text);
    text.map_err(|why| in_file(path, why))
}

pub(super) fn text(from: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if from.take(MAX_TEXT + 1).read_to_end(&mut bytes)? as u64 > MAX_TEXT {
        return Err(io::Error::other(format!(
            "it has more than {MAX_TEXT} bytes"
        )));
    }
    let text = mosaik::primitives::text::decode(&bytes).map_err(io::Error::other)?;
    Ok(mosaik::primitives::text::strip_bom(&text).to_owned())
}
