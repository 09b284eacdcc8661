//! [`TicketFile`]: presents the JWT in a file, and follows its renewals.

use {
    core::time::Duration,
    mosaik_peers::{
        discovery::Discovery,
        tickets::{Jwt, Ticket, Unproven},
        util::paths::anchored,
    },
    mosaik_primitives::text,
    std::{
        fs::File,
        io::Read,
        path::{Path, PathBuf},
    },
};

const MAX_BYTES: u64 = 64 << 10;
const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(super) struct TicketFile {
    path: PathBuf,
    ticket: Ticket,
}

impl TicketFile {
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        let token = bare_token(&read_text(path)?);
        Unproven::read(token.as_bytes()).map_err(|why| format!("not a ticket: {why}"))?;
        Ok(Self {
            path: anchored(path),
            ticket: Ticket::new(Jwt::CLASS, token.into()),
        })
    }

    pub(super) fn ticket(&self) -> Ticket {
        self.ticket.clone()
    }

    pub(super) async fn follow(mut self, discovery: Discovery) {
        // A pipe can be read only once.
        if !self.path.is_file() {
            return;
        }
        let mut has_warned = false;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let path = self.path.clone();
            let read = mosaik_peers::util::spawn_blocking(move || Self::read(&path)).await;
            let read = read.unwrap_or_else(|error| Err(error.to_string()));
            let is_news = !core::mem::replace(&mut has_warned, read.is_err());
            match read {
                Ok(new) if new.ticket != self.ticket => {
                    // Add before removing, so that no peer sees an entry without a ticket.
                    discovery.add_ticket(new.ticket());
                    discovery.remove_ticket(self.ticket.id());
                    self = new;
                }
                Err(why) if is_news => {
                    warn!(file = %self.path.display(), "{why}; keeping the last ticket");
                }
                _ => {}
            }
        }
    }
}

/// Reads a small file in UTF-8 or UTF-16.
pub(super) fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > MAX_BYTES {
        return Err(format!("the file is larger than {} KiB", MAX_BYTES >> 10));
    }
    text::decode(&bytes).map_err(|error| error.to_string())
}

/// Returns a token without what copying it may have added.
pub fn bare_token(token: &str) -> String {
    // Remove all whitespace, because mail programs and terminals wrap long tokens.
    let parts = text::strip_bom(token).split_whitespace();
    // Tokens are often copied from an `Authorization` header.
    let parts = parts.skip_while(|word| {
        word.eq_ignore_ascii_case("bearer") || word.eq_ignore_ascii_case("authorization:")
    });
    parts.collect()
}
