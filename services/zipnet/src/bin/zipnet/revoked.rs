//! [`RevocationFile`]: the list that the configuration names, in the format of `mosaik ticket`.

use {
    crate::{Failure, text},
    core::time::Duration,
    mosaik::tickets::Revocations,
    std::path::PathBuf,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(crate) struct RevocationFile {
    pub(crate) path: PathBuf,
    pub(crate) list: Revocations,
}

impl RevocationFile {
    /// Loads the list, and applies changes from then on. An unusable file revokes every ticket.
    pub(crate) fn follow(self) -> Result<(), Failure> {
        let mut applied = self.read();
        self.apply(&applied)?;
        let mut seen = applied.clone();
        std::thread::Builder::new().spawn(move || {
            loop {
                std::thread::sleep(POLL_INTERVAL);
                // A single read may see a half-written list, which would readmit revoked nodes.
                let before = core::mem::replace(&mut seen, self.read());
                if seen != before || seen == applied {
                    continue;
                }
                applied = before;
                match self.apply(&applied) {
                    Ok(()) => eprintln!("revocations in force: {}", self.list.len()),
                    Err(why) => {
                        self.list.refuse_all("the list of revocations is unusable");
                        let why = text::printable(&why);
                        eprintln!("zipnet: {why}; refusing all tickets until this is fixed");
                    }
                }
            }
        })?;
        Ok(())
    }

    fn read(&self) -> Result<String, String> {
        text::read_file(&self.path).map_err(|why| why.to_string())
    }

    fn apply(&self, read: &Result<String, String>) -> Result<(), String> {
        let entries = Revocations::parse(read.as_ref()?);
        let replaced = entries.and_then(|entries| self.list.replace(entries));
        replaced.map_err(|why| format!("{}: {why}", self.path.display()))
    }
}
