//! Where [`Revocations`] come from, besides the program: a file, or a set that nodes share.

use {
    crate::{
        collections::Set,
        network::Network,
        tickets::{Revocation, Revocations},
    },
    std::{
        io::{self, Read},
        path::{Path, PathBuf},
        sync::Arc,
        time::Duration,
    },
};

/// How often a file is read. What it says counts once two readings in a row agree: it may be half written.
const EVERY: Duration = Duration::from_millis(500);
/// Bytes of a file.
const MAX_FILE: u64 = 16 << 20;
/// Changes of a set that come within this time are one.
const CALM: Duration = Duration::from_millis(100);

/// What counts while a list of revocations cannot be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unreadable {
    /// The list as it was read last.
    #[default]
    KeepLast,
    /// Nobody is admitted, and those who were have to go.
    RefuseAll,
}

/// Reads revocations from a file, and again whenever it changes, as long as the network is open.
///
/// Each line is one [`Revocation`]. Empty lines and those that begin with `#` count for nothing. A change is
/// noticed within two seconds. While the file cannot be read, or has a line that is no revocation, a
/// warning is logged and `unreadable` says what counts.
///
/// Fails if there is no list to begin with, unless nobody is to be admitted then.
pub fn revocations_from_file(
    network: &Network,
    path: impl Into<PathBuf>,
    unreadable: Unreadable,
) -> io::Result<Revocations> {
    let mut file = File {
        path: path.into().into(),
        list: Revocations::new(),
        unreadable,
        seen: Err(String::new()),
        applied: None,
    };
    file.seen = read(&file.path);
    if let (Err(why), Unreadable::KeepLast) = (file.apply(), unreadable) {
        let path = file.path.display();
        return Err(io::Error::other(format!("{path}: {why}")));
    }
    let list = file.list.clone();
    network.discovery().tasks().spawn(async move {
        loop {
            file.look().await;
            tokio::time::sleep(EVERY).await;
        }
    });
    Ok(list)
}

/// What a file says, or why it cannot be read.
type Content = Result<Vec<u8>, String>;

struct File {
    path: Arc<Path>,
    list: Revocations,
    unreadable: Unreadable,
    applied: Option<Content>,
    seen: Content,
}

impl File {
    async fn look(&mut self) {
        let path = Arc::clone(&self.path);
        let now = tokio::task::spawn_blocking(move || read(&path)).await;
        let now = now.unwrap_or_else(|error| Err(error.to_string()));
        let is_settled = self.seen == now;
        self.seen = now;
        if !is_settled || self.applied.as_ref() == Some(&self.seen) {
            return;
        }
        if let Err(why) = self.apply() {
            let (path, counts) = (self.path.display(), self.unreadable);
            tracing::warn!(%path, %why, ?counts, "the list of revocations cannot be read");
        }
    }

    /// Has count what was read.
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
    let read = file.and_then(|file| file.take(MAX_FILE + 1).read_to_end(&mut content));
    match read {
        Ok(_) if content.len() as u64 > MAX_FILE => {
            Err(format!("it has more than {MAX_FILE} bytes"))
        }
        Ok(_) => Ok(content),
        Err(error) => Err(error.to_string()),
    }
}

fn apply(list: &Revocations, content: &Content) -> Result<(), String> {
    let text = str::from_utf8(content.as_ref()?).map_err(|error| error.to_string())?;
    let read = Revocations::parse(text).map_err(|error| error.to_string())?;
    list.replace(read).map_err(|error| error.to_string())
}

/// Takes revocations from a set that nodes share, as long as the network is open. Each value is one
/// [`Revocation`] as text. Values that are none are left out, and a warning is logged.
///
/// Whoever can write the set can revoke, so say [who may](crate::collections::CollectionConfig). Until
/// this node knows the set's content for the first time, `unreadable` says whether anybody is admitted.
/// From then on, what it knows counts.
pub fn revocations_from_set<const IS_WRITER: bool>(
    network: &Network,
    set: &Set<String, IS_WRITER>,
    unreadable: Unreadable,
) -> Revocations {
    let (list, set) = (Revocations::new(), set.clone());
    if unreadable == Unreadable::RefuseAll {
        list.refuse_all("the list of revocations is not known yet");
    }
    let followed = list.clone();
    network.discovery().tasks().spawn(async move {
        set.when().online().await;
        let mut known = None;
        loop {
            let updated = set.when().updated();
            let mut now: Vec<String> = set.iter().collect();
            now.sort_unstable();
            if known.as_ref() != Some(&now) {
                if let Err(why) = followed.replace(now.iter().filter_map(revocation)) {
                    tracing::warn!(%why, "the set of revocations is too large; those known last count");
                }
                known = Some(now);
            }
            updated.await;
            tokio::time::sleep(CALM).await;
        }
    });
    list
}

fn revocation(text: &String) -> Option<Revocation> {
    let read = text.parse();
    read.inspect_err(|why| tracing::warn!(text, why, "a value of the set is no revocation"))
        .ok()
}
