//! [`Watched`]: applies the changes to a file while a command runs.

use {
    super::text,
    crate::session::warn,
    core::time::Duration,
    std::{fs::File, path::Path},
};

/// How often watched files are read.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);

type Content = Result<String, String>;

pub(crate) struct Watched<'a> {
    path: &'a Path,
    seen: Option<Content>,
    is_applied: bool,
}

impl<'a> Watched<'a> {
    /// Returns `None` for a pipe, such as the shell's `<(command)`, which can be read only once.
    pub(crate) fn new(path: &'a Path) -> Option<Self> {
        let is_pipe = path.metadata().is_ok_and(|file| !file.is_file());
        (!is_pipe).then_some(Self {
            path,
            seen: None,
            is_applied: false,
        })
    }

    /// Applies new content once two consecutive reads agree. A single read may see a half-written
    /// list, which would readmit revoked clients.
    pub(crate) fn poll(&mut self, apply: impl FnOnce(&str) -> Result<(), String>) {
        let now = File::open(self.path).and_then(text);
        let now = now.map_err(|why| why.to_string());
        if self.seen.as_ref() != Some(&now) {
            (self.seen, self.is_applied) = (Some(now), false);
        } else if !core::mem::replace(&mut self.is_applied, true)
            && let Err(why) = now.and_then(|text| apply(&text))
        {
            let path = self.path.display();
            warn(format_args!("{path}: {why}; keeping the previous version"));
        }
    }
}
