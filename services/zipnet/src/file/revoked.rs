//! [`RevocationFile`]: the list that the configuration names, in the format of `mosaik ticket`.

use {
    super::syntax,
    core::time::Duration,
    mosaik::{Network, futures::FutureExt, tickets::Revocations},
    mosaik_toolkit::files::at,
    std::path::PathBuf,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(crate) struct RevocationFile {
    pub(crate) path: PathBuf,
    pub(crate) list: Revocations,
}

impl RevocationFile {
    /// Loads the list, and applies changes until `network` closes. An unusable file revokes every
    /// ticket.
    pub(crate) fn follow(self, network: &Network) -> Result<(), String> {
        let mut closed = network.closed().boxed();
        let mut applied = self.read();
        self.apply(&applied)?;
        let mut seen = applied.clone();
        std::thread::Builder::new()
            .spawn(move || {
                while closed.as_mut().now_or_never().is_none() {
                    std::thread::sleep(POLL_INTERVAL);
                    // A single read may see a half-written list, which would readmit revoked nodes.
                    let before = core::mem::replace(&mut seen, self.read());
                    if seen != before || seen == applied {
                        continue;
                    }
                    applied = before;
                    match self.apply(&applied) {
                        Ok(()) => tracing::info!("revocations in force: {}", self.list.len()),
                        Err(why) => {
                            self.list.refuse_all("the list of revocations is unusable");
                            let why = syntax::printable(&why);
                            tracing::error!("{why}; refusing all tickets until this is fixed");
                        }
                    }
                }
            })
            .map_err(|why| format!("cannot watch the revocations: {why}"))?;
        Ok(())
    }

    fn read(&self) -> Result<String, String> {
        syntax::read_file(&self.path)
    }

    fn apply(&self, read: &Result<String, String>) -> Result<(), String> {
        let entries = Revocations::parse(read.as_ref()?);
        let replaced = entries.and_then(|entries| self.list.replace(entries));
        replaced.map_err(at(&self.path))
    }
}
