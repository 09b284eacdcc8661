//! [`KeyFile`]: a file of network keys, which may change while the node runs.

use {
    crate::{Secret, ticket_file::read_text},
    mosaik_peers::util::{
        paths::{anchored, shown_path},
        private_file::check_mode,
    },
    std::path::{Path, PathBuf},
};

#[derive(Clone, Debug)]
pub(crate) struct KeyFile {
    path: PathBuf,
    pub(crate) keys: Vec<Secret>,
    has_warned: bool,
}

impl KeyFile {
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let keys = check_mode(path).and_then(|()| super::parse(&read_text(path)?));
        Ok(Self {
            keys: keys.map_err(|why| format!("{}: {why}", shown_path(path)))?,
            path: anchored(path),
            has_warned: false,
        })
    }

    /// Reads the file again, and returns whether its keys have changed. An unusable file keeps its last keys.
    pub(crate) fn reload(&mut self) -> bool {
        // A pipe can be read only once.
        if self.path.metadata().is_ok_and(|file| !file.is_file())
            || self.path.starts_with("/dev/fd")
        {
            return false;
        }
        match Self::read(&self.path) {
            Ok(new) => core::mem::replace(self, new).keys != self.keys,
            Err(why) => {
                if !core::mem::replace(&mut self.has_warned, true) {
                    warn!("{why}; keeping the last network keys");
                }
                false
            }
        }
    }
}
