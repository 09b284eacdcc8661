//! Loads [`Revocations`] from a file or a replicated set.

use {
    mosaik_collections::Set,
    mosaik_node::Network,
    mosaik_peers::{
        tickets::{Revocation, Revocations},
        util::{BlockingCalls, paths::anchored, warn_while_slow},
    },
    mosaik_primitives::text::decode,
    std::{
        collections::BTreeSet,
        io::{self, Read},
        path::{Path, PathBuf},
        sync::Arc,
        time::Duration,
    },
};

/// How often the revocation file is read. A change is applied only after two consecutive
/// reads agree, because a single read may see a half-written file.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A file that takes longer to read, as on a network drive that is down, counts as unreadable.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_FILE_BYTES: u64 = 16 << 20;
/// Debounce interval for changes to the set.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// The behaviour while a revocation list cannot be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unreadable {
    /// Keep using the last list that was read.
    #[default]
    KeepLast,
    /// Reject all peers, including those already admitted.
    RefuseAll,
}

/// Reads revocations from a file, and again whenever it changes, as long as the network is open.
///
/// Each line is one [`Revocation`]. Empty lines and lines that start with `#` are ignored. The file
/// is in UTF-8, or in UTF-16 with a byte order mark. Changes take effect within two seconds. If the
/// file has an invalid line or cannot be read within 5 s, a warning is logged and `unreadable`
/// applies.
///
/// Fails if the initial load fails, unless `unreadable` is `RefuseAll`.
pub fn revocations_from_file(
    network: &Network,
    path: impl Into<PathBuf>,
    unreadable: Unreadable,
) -> io::Result<Revocations> {
    let mut file = File {
        path: anchored(path).into(),
        list: Revocations::new(),
        unreadable,
        reads: BlockingCalls::new(READ_TIMEOUT),
        seen: Err(String::new()),
        applied: None,
    };
    file.seen = read(&file.path);
    if let Err(why) = file.apply() {
        if unreadable == Unreadable::KeepLast {
            let path = file.path.display();
            return Err(io::Error::other(format!("{path}: {why}")));
        }
        file.warn(&why);
    }
    let list = file.list.clone();
    network.discovery().tasks().spawn(async move {
        loop {
            file.poll().await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    Ok(list)
}

type Content = Result<Vec<u8>, String>;

struct File {
    path: Arc<Path>,
    list: Revocations,
    unreadable: Unreadable,
    reads: BlockingCalls,
    applied: Option<Content>,
    seen: Content,
}

impl File {
    async fn poll(&mut self) {
        let path = Arc::clone(&self.path);
        let now = self.reads.run(move || read(&path)).await;
        let now = now.unwrap_or_else(|error| Err(error.to_string()));
        let is_settled = self.seen == now;
        self.seen = now;
        if !is_settled || self.applied.as_ref() == Some(&self.seen) {
            return;
        }
        if let Err(why) = self.apply() {
            self.warn(&why);
        }
    }

    fn warn(&self, why: &str) {
        let (path, counts) = (self.path.display(), self.unreadable);
        tracing::warn!(%path, %why, ?counts, "the list of revocations cannot be read");
    }

    /// Updates the revocation list from the file content that was last read.
    fn apply(&mut self) -> Result<(), String> {
        self.applied = Some(self.seen.clone());
        let applied = apply(&self.list, &self.seen);
        if applied.is_err() && self.unreadable == Unreadable::RefuseAll {
            let why = "the list of revocations cannot be read";
            self.list.refuse_all(why);
        }
        applied
    }
}

fn read(path: &Path) -> Content {
    let mut content = Vec::new();
    let file = std::fs::File::open(path);
    let read = file.and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut content));
    match read {
        Ok(_) if content.len() as u64 > MAX_FILE_BYTES => {
            Err(format!("the file has more than {MAX_FILE_BYTES} bytes"))
        }
        Ok(_) => Ok(content),
        Err(error) => Err(error.to_string()),
    }
}

fn apply(list: &Revocations, content: &Content) -> Result<(), String> {
    let text = decode(content.as_ref()?).map_err(|error| error.to_string())?;
    let read = Revocations::parse(&text).map_err(|error| error.to_string())?;
    list.replace(read).map_err(|error| error.to_string())
}

/// Follows a replicated set of revocations until the network closes.
///
/// Each value is one [`Revocation`] as text. An invalid value logs a warning, and revokes [whatever
/// it appears to name](Revocations::parse_lossy). Any writer can revoke,
/// so [restrict the writers](crate::collections::CollectionConfig). `unreadable`
/// decides how peers are treated until the set first syncs. After that, the local replica is used.
pub fn revocations_from_set<const IS_WRITER: bool>(
    network: &Network,
    set: &Set<String, IS_WRITER>,
    unreadable: Unreadable,
) -> Revocations {
    let (list, set) = (Revocations::new(), set.lossy());
    if unreadable == Unreadable::RefuseAll {
        list.refuse_all("the list of revocations is not known yet");
    }
    let followed = list.clone();
    network.discovery().tasks().spawn(async move {
        warn_while_slow("loading the set of revocations", set.when().online()).await;
        let mut known: Option<BTreeSet<String>> = None;
        loop {
            let updated = set.when().updated();
            let now: BTreeSet<String> = set.iter().collect();
            if known.as_ref() != Some(&now) {
                let is_new = |text| known.as_ref().is_none_or(|known| !known.contains(text));
                let read = now.iter().flat_map(|text| revocations(text, is_new(text)));
                if let Err(why) = followed.replace(read) {
                    tracing::warn!(%why, "the set of revocations is too large; keeping the last list");
                }
                known = Some(now);
            }
            updated.await;
            tokio::time::sleep(DEBOUNCE).await;
        }
    });
    list
}

/// Parses a value of the set. Its writer gets no error, so an invalid value must still revoke.
fn revocations(text: &str, is_new: bool) -> Vec<Revocation> {
    Revocations::parse(text).unwrap_or_else(|why| {
        let read = Revocations::parse_lossy(text);
        if is_new {
            let instead: BTreeSet<_> = read.iter().map(ToString::to_string).collect();
            tracing::warn!(text, %why, ?instead, "the set has an invalid revocation");
        }
        read
    })
}
