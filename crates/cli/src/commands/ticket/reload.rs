//! Keeps a [`Trust`] up to date with its files.

use {
    super::files::{Trust, text},
    crate::session::complain,
    core::time::Duration,
    std::{fs::File, path::Path},
};

/// How often the files are read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Trust {
    /// Applies changes to the files, and never returns. A problem with one file does not hold up the
    /// other.
    pub(crate) async fn follow(&self, keys: &Path, revocations: Option<&Path>) {
        let (mut keys, mut revocations) = (Watched::new(keys), revocations.map(Watched::new));
        loop {
            let (path, skipped) = (keys.path, self.keys.skipped());
            keys.poll(|text| self.keys.replace(text).map_err(|why| why.to_string()));
            if self.keys.skipped() != skipped {
                self.report_skipped(path);
            }
            if let Some(revocations) = &mut revocations {
                revocations.poll(|text| self.revoke(text));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

type Content = Result<String, String>;

struct Watched<'a> {
    path: &'a Path,
    seen: Option<Content>,
    is_applied: bool,
}

impl<'a> Watched<'a> {
    const fn new(path: &'a Path) -> Self {
        Self {
            path,
            seen: None,
            is_applied: false,
        }
    }

    /// Applies new content once two consecutive reads agree. A single read may see a half-written
    /// list, which would readmit revoked clients.
    fn poll(&mut self, apply: impl FnOnce(&str) -> Result<(), String>) {
        let now = File::open(self.path).and_then(text);
        let now = now.map_err(|why| why.to_string());
        if self.seen.as_ref() != Some(&now) {
            (self.seen, self.is_applied) = (Some(now), false);
        } else if !core::mem::replace(&mut self.is_applied, true)
            && let Err(why) = now.and_then(|text| apply(&text))
        {
            let path = self.path.display();
            complain(format_args!("{path}: {why}; keeping the previous version"));
        }
    }
}
