//! [`Store`]: where a replica's tables keep their pieces, and [`Shelf`], through which they use it.

use {
    super::{
        guard::Lost,
        page::{Page, Window},
    },
    crate::{Job, planted},
    std::{
        io,
        sync::{Arc, LazyLock, OnceLock},
    },
};

/// The records of one piece.
pub trait File: Send + Sync {
    /// Returns whether `key` has a row, which then replaces the content of `row`, or has been
    /// removed. Returns `None` if the file says nothing about the key.
    fn get(&self, key: &[u8], row: &mut Vec<u8>) -> io::Result<Option<bool>>;

    /// Appends the first records of `window` to the empty page `out`.
    fn read(&self, window: Window<'_>, out: &mut Page) -> io::Result<()>;
}

/// One member's files, threads and peers. All methods may block.
pub trait Store: Send + Sync {
    /// Returns how many bytes of writes end a generation, in a machine with this many shards.
    fn generation_bytes(&self, shards: u32) -> usize {
        ((8 << 20) / shards as usize).max(512 << 10)
    }

    /// Returns whether tables check what programs promise, at the cost of speed.
    fn is_strict(&self) -> bool {
        false
    }

    /// Makes a piece durable, unless the store has an intact file of it. Handles of an earlier file
    /// with this id then read the new one. Returns `None` if the store keeps no files.
    ///
    /// The file must stay while a handle exists, or a snapshot lists it.
    fn write(&self, id: u128, page: &Page) -> io::Result<Option<Arc<dyn File>>>;

    /// Returns the file of a piece, unless that is missing or known to be damaged.
    fn open(&self, id: u128) -> Option<Arc<dyn File>>;

    /// Returns a piece from another member, if one has records with this [id](Page::id).
    fn fetch(&self, id: u128) -> Option<Page>;

    /// Runs a job on another thread. A job that follows `failures` should wait first.
    fn spawn(&self, failures: u32, job: Job);
}

/// The store without files, threads or peers.
#[derive(Clone, Copy, Debug)]
pub struct Memory;

impl Store for Memory {
    fn write(&self, _: u128, _: &Page) -> io::Result<Option<Arc<dyn File>>> {
        Ok(None)
    }

    fn open(&self, _: u128) -> Option<Arc<dyn File>> {
        None
    }

    fn fetch(&self, _: u128) -> Option<Page> {
        None
    }

    fn spawn(&self, _: u32, job: Job) {
        job();
    }
}

/// A store, as one state of a replica uses it. A state from a snapshot gets a new shelf, so that
/// the jobs of the previous one cannot mark it as lost.
pub(crate) struct Shelf {
    pub(super) store: Arc<dyn Store>,
    pub(crate) generation_bytes: usize,
    /// Why rows could not be read.
    loss: OnceLock<String>,
}

impl core::fmt::Debug for Shelf {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_tuple("Shelf").field(&self.loss).finish()
    }
}

impl Shelf {
    pub(crate) fn new(store: Arc<dyn Store>, shards: u32) -> Arc<Self> {
        Arc::new(Self {
            generation_bytes: store.generation_bytes(shards),
            store,
            loss: OnceLock::new(),
        })
    }

    /// Returns the shelf of the tables that belong to no replica.
    pub(crate) fn memory() -> Arc<Self> {
        static MEMORY: LazyLock<Arc<Shelf>> = LazyLock::new(|| Shelf::new(Arc::new(Memory), 1));
        Arc::clone(&MEMORY)
    }

    /// Returns another shelf of the same store.
    pub(crate) fn renewed(&self, shards: u32) -> Arc<Self> {
        Self::new(Arc::clone(&self.store), shards)
    }

    /// Returns whether a page is not worth a file.
    pub(super) fn is_small(&self, page: &Page) -> bool {
        page.bytes().len() < self.generation_bytes / 32
    }

    pub(crate) fn loss(&self) -> Option<&str> {
        self.loss.get().map(String::as_str)
    }

    pub(crate) fn lose(&self, why: String) -> Lost {
        self.loss.get_or_init(|| why);
        Lost
    }

    /// Unwinds if a read has failed. The program may have caught the first unwinding.
    pub(crate) fn check(&self) {
        if self.loss.get().is_some() && !planted("trusts-caught-failures") {
            Lost.unwind();
        }
    }

    /// Replaces a damaged or missing file by another member's. Fails with the cause.
    pub(super) fn repair(&self, id: u128) -> Result<(Page, Option<Arc<dyn File>>), String> {
        let page = self.store.fetch(id);
        let page = page.ok_or("no other member has supplied its rows")?;
        match self.store.write(id, &page) {
            Ok(file) => Ok((page, file)),
            Err(why) => Err(format!("its replacement cannot be written: {why}")),
        }
    }

    /// Runs `read` on the file `id`, and once more after a repair if that fails.
    pub(super) fn read<T>(
        &self,
        id: u128,
        mut read: impl FnMut() -> io::Result<T>,
    ) -> Result<T, Lost> {
        read().or_else(|error| {
            tracing::warn!(%error, "a table's file cannot be read; fetching another member's");
            let repaired = self.repair(id);
            let again = repaired.and_then(|_| read().map_err(|why| format!("then again: {why}")));
            again.map_err(|why| self.lose(format!("{error}, and {why}")))
        })
    }
}
