//! [`Location`]: a directory or a bucket's prefix, as a store of whole objects.

#[cfg(unix)]
use std::os::unix::fs::MetadataExt;
use {
    super::{attempts::Trouble, blocking, directory, s3},
    crate::failure::Failure,
    bytes::Bytes,
    core::{error::Error, fmt},
    mosaik::futures::TryStreamExt,
    mosaik_toolkit::files::if_found,
    object_store::{ObjectStore, ObjectStoreExt, PutMode},
    std::{
        collections::BTreeMap,
        fs, io,
        path::{Path, PathBuf, absolute},
    },
};

/// This object stays, because deleting it would fail the check of another server.
const PROBE: &str = "probe";
const MAX_CAUSE_CHARS: usize = 600;

pub(crate) struct Location {
    url: String,
    store: Store,
    trouble: Trouble,
}

enum Store {
    Directory(PathBuf),
    Bucket(Box<dyn ObjectStore>),
}

#[derive(Clone, Copy)]
pub(super) enum Mode {
    Replace,
    /// Leaves an existing object as it is, without an error.
    IfAbsent,
}

/// The direct content of a folder.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) folders: Vec<String>,
    /// Names and sizes.
    pub(super) objects: BTreeMap<String, u64>,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

/// HTTP clients name the real cause, such as a refused connection, only in the innermost error.
/// Durations and the ids of requests are left out, because a problem is logged again whenever its text changes.
pub(super) fn cause(error: &(dyn Error + 'static)) -> String {
    let innermost = core::iter::successors(error.source(), |outer| (*outer).source()).last();
    let mut text = innermost.unwrap_or(error).to_string();
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    if let Some((code, message)) = element("Code").zip(element("Message")) {
        text = format!("{message} ({code})");
    }
    text.replace(char::is_control, " ")
        .chars()
        .take(MAX_CAUSE_CHARS)
        .collect()
}

impl Location {
    /// Sends no request.
    pub(crate) fn open(url: &str) -> Result<Self, Failure> {
        let url = url.trim();
        let trouble = Trouble::default();
        let path = match url.split_once(":/") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => {
                let rest = rest.trim_matches('/');
                return Ok(Self {
                    store: Store::Bucket(s3::open(rest, trouble.clone())?),
                    trouble,
                    url: format!("s3://{rest}"),
                });
            }
            Some((scheme, rest))
                if scheme.eq_ignore_ascii_case("file") && rest.starts_with("//") =>
            {
                &rest[1..]
            }
            _ if url.is_empty() || url.contains("://") => {
                return Err(Failure::usage(
                    "a backup location is a directory or s3://BUCKET/PREFIX; the address of an S3 server belongs in AWS_ENDPOINT_URL",
                ));
            }
            _ => url,
        };
        let path = absolute(path)?;
        Ok(Self {
            url: path.display().to_string(),
            store: Store::Directory(path),
            trouble,
        })
    }

    /// Returns why requests are being repeated, if that has lasted for a while.
    pub(crate) fn trouble(&self) -> Option<String> {
        let why = self.trouble.lasting()?;
        Some(format!(
            "requests to {self} fail, and are being repeated: {why}"
        ))
    }

    /// Explains a request that has not ended in time.
    pub(super) fn silent(&self) -> Failure {
        let silence = || format!("cannot read {self}: it does not answer");
        Failure::new(self.trouble().unwrap_or_else(silence))
    }

    pub(crate) const fn is_bucket(&self) -> bool {
        matches!(self.store, Store::Bucket(_))
    }

    /// Refuses to start using a prefix that still has the comment, quotes or variable that a shell would have removed.
    /// A directory needs no such check, because it must exist.
    pub(super) fn check_new(&self) -> Result<(), Failure> {
        let is_stray = |letter: char| letter.is_whitespace() || "#$\"'`".contains(letter);
        if self.is_bucket() && self.url.contains(is_stray) {
            return Err(Failure::usage(format!(
                "the backup location {:?} is empty, and has a space, a quote, `#` or `$`; remove any comment, quotes or variable from it",
                self.url
            )));
        }
        Ok(())
    }

    /// Refuses a directory that would put the backups on the server's own disk.
    pub(super) fn check_apart(&self, data_dir: &Path) -> Result<(), Failure> {
        let Store::Directory(root) = &self.store else {
            return Ok(());
        };
        // Neither directory may exist yet.
        let rest = root.strip_prefix(absolute(data_dir)?);
        if rest.is_ok_and(|rest| !rest.starts_with(".."))
            || matches!((root.canonicalize(), data_dir.canonicalize()), (Ok(root), Ok(data_dir)) if root.starts_with(&data_dir))
        {
            return Err(Failure::usage(
                "--backup-to must be outside the data directory",
            ));
        }
        #[cfg(unix)]
        if let (Ok(own), Ok(parent)) = (root.metadata(), root.join("..").metadata())
            && own.dev() != parent.dev()
        {
            return Err(Failure::usage(format!(
                "{self} is a mount point, which would look like an empty location if the mount failed; create a directory inside it for --backup-to"
            )));
        }
        Ok(())
    }

    pub(super) fn damaged(&self, name: &str) -> Failure {
        Failure::new(format!("{self}/{name} is damaged or missing"))
    }

    fn failed(&self, verb: &str, name: &str, error: &(dyn Error + 'static)) -> Failure {
        let slash = if name.is_empty() { "" } else { "/" };
        Failure::new(format!(
            "cannot {verb} {self}{slash}{name}: {}",
            cause(error)
        ))
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        verb: &str,
        root: &Path,
        name: &str,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let (root, path) = (root.to_owned(), root.join(name));
        // A volume that has failed to mount must not look like a location without a cluster.
        let checked = move || match if_found(fs::metadata(root))? {
            Some(_) => work(&path),
            None => Err(io::Error::other(
                "the directory does not exist; create or mount it",
            )),
        };
        blocking(|| Ok(checked()))
            .await?
            .map_err(|error| self.failed(verb, name, &error))
    }

    /// Returns an object, cut off after `max_bytes`.
    pub(super) async fn get(&self, name: &str, max_bytes: u64) -> Result<Option<Vec<u8>>, Failure> {
        let bucket = match &self.store {
            Store::Directory(root) => {
                return self
                    .on_disk("read", root, name, move |path| {
                        directory::get(path, max_bytes)
                    })
                    .await;
            }
            Store::Bucket(bucket) => bucket,
        };
        let read = async {
            let (mut parts, mut bytes) =
                (bucket.get(&name.into()).await?.into_stream(), Vec::new());
            while (bytes.len() as u64) < max_bytes
                && let Some(part) = parts.try_next().await?
            {
                bytes.extend_from_slice(&part);
            }
            bytes.truncate(max_bytes as usize);
            Ok(bytes)
        };
        match read.await {
            Ok(bytes) => Ok(Some(bytes)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed("read", name, &error)),
        }
    }

    /// Asks for the object itself, because some stores list a new one late.
    pub(super) async fn has(&self, name: &str) -> Result<bool, Failure> {
        Ok(self.get(name, 0).await?.is_some())
    }

    /// Writes an object atomically and durably. Returns `false` if `mode` has left an existing one.
    pub(super) async fn put(&self, name: &str, bytes: Bytes, mode: Mode) -> Result<bool, Failure> {
        let bucket = match &self.store {
            Store::Directory(root) => {
                return self
                    .on_disk("write to", root, name, move |path| {
                        directory::put(path, &bytes, mode)
                    })
                    .await;
            }
            Store::Bucket(bucket) => bucket,
        };
        let condition = match mode {
            Mode::Replace => PutMode::Overwrite,
            Mode::IfAbsent => PutMode::Create,
        };
        match (
            bucket
                .put_opts(&name.into(), bytes.into(), condition.into())
                .await,
            mode,
        ) {
            (Ok(_), _) => Ok(true),
            (Err(object_store::Error::AlreadyExists { .. }), Mode::IfAbsent) => Ok(false),
            (Err(error), _) => Err(self.failed("write to", name, &error)),
        }
    }

    /// Refuses a store that accepts a conditional write and ignores its condition.
    pub(super) async fn check_conditions(&self) -> Result<(), Failure> {
        self.put(PROBE, Bytes::from_static(b"?"), Mode::IfAbsent)
            .await?;
        if self
            .put(PROBE, Bytes::from_static(b"?"), Mode::IfAbsent)
            .await?
        {
            return Err(Failure::new(format!(
                "{self} ignores the condition of a conditional write (If-None-Match), so two clusters could claim it; use another store"
            )));
        }
        Ok(())
    }

    /// Writes an object, and reads it back.
    pub(super) async fn put_verified(&self, name: &str, bytes: Bytes) -> Result<(), Failure> {
        self.put(name, bytes.clone(), Mode::Replace).await?;
        match self.get(name, bytes.len() as u64 + 1).await? {
            Some(stored) if stored == bytes => Ok(()),
            _ => Err(self.damaged(name)),
        }
    }

    pub(super) async fn list(&self, folder: &str) -> Result<Listing, Failure> {
        let bucket = match &self.store {
            Store::Directory(root) => {
                return self.on_disk("read", root, folder, directory::list).await;
            }
            Store::Bucket(bucket) => bucket,
        };
        let listed = bucket
            .list_with_delimiter(Some(&folder.into()))
            .await
            .map_err(|error| self.failed("read", folder, &error))?;
        Ok(Listing {
            folders: listed
                .common_prefixes
                .iter()
                .filter_map(|path| Some(path.filename()?.to_owned()))
                .collect(),
            objects: listed
                .objects
                .iter()
                .filter_map(|object| Some((object.location.filename()?.to_owned(), object.size)))
                .collect(),
        })
    }

    /// Deletes an object or an empty folder, if it exists.
    pub(super) async fn delete(&self, name: &str) -> Result<(), Failure> {
        match &self.store {
            Store::Directory(root) => {
                self.on_disk("delete", root, name, |path| {
                    if_found(if path.is_dir() {
                        fs::remove_dir(path)
                    } else {
                        fs::remove_file(path)
                    })
                    .map(drop)
                })
                .await
            }
            Store::Bucket(bucket) => match bucket.delete(&name.into()).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
                Err(error) => Err(self.failed("delete", name, &error)),
            },
        }
    }
}
