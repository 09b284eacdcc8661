//! [`Sealed`]: the [`LogStore`] that seals what it writes and opens what it reads.

use {
    super::{
        Cipher, CipherError,
        seal::{Loaded, Seal, refused},
    },
    bytes::Bytes,
    core::{fmt, ops::RangeInclusive, task::Waker},
    mosaik_protocol::store::{
        Completion, Entry, GroupId, GroupState, Incarnation, LogStore, StoreError, SubmitError,
        Token, WriteBatch,
    },
    std::sync::Arc,
};

/// Bytes of a log that [`Sealed::verify`] reads at a time.
const VERIFY_BYTES: usize = 8 << 20;

/// A store whose records are encrypted and authenticated, if it has a [`Cipher`].
///
/// A group must be [opened](LogStore::open) before its log is read or written. The store assumes
/// that a batch that changes the log or the hard state succeeds once it is queued; if one fails,
/// the caller must stop writing to the group. Clones share their knowledge of the groups.
#[derive(Clone)]
pub struct Sealed<S> {
    inner: S,
    seal: Option<Arc<Seal>>,
}

impl<S> Sealed<S> {
    /// Wraps `inner`. Without a cipher, all operations pass through unchanged.
    pub fn new(inner: S, cipher: Option<Arc<dyn Cipher>>) -> Self {
        let seal = cipher.map(|cipher| Arc::new(Seal::new(cipher)));
        Self { inner, seal }
    }

    /// Returns the store that holds the sealed records.
    pub const fn inner(&self) -> &S {
        &self.inner
    }

    /// Returns whether the store encrypts its records.
    #[doc(hidden)]
    pub const fn has_cipher(&self) -> bool {
        self.seal.is_some()
    }

    /// Replaces the handle to the inner store.
    #[must_use]
    pub fn map(self, change: impl FnOnce(S) -> S) -> Self {
        Self {
            inner: change(self.inner),
            seal: self.seal,
        }
    }
}

impl<S: LogStore> Sealed<S> {
    /// Authenticates every record of every group. No group may be written meanwhile.
    pub fn verify(&mut self) -> Result<(), StoreError> {
        let Some(seal) = self.seal.clone() else {
            return Ok(());
        };
        for group in self.inner.groups()? {
            let Some(Loaded {
                state,
                header,
                snapshot,
            }) = seal.load(&mut self.inner, group)?
            else {
                continue;
            };
            let header = header.unwrap_or_default();
            let mut next = state.base.index + 1;
            while next <= state.last.index {
                let sealed = self
                    .inner
                    .entries(group, next..=state.last.index, VERIFY_BYTES)?;
                let entries = seal.open_entries(group, &header, sealed)?;
                if entries.first().is_none_or(|first| first.index != next) {
                    let why = CipherError::NotAuthentic;
                    return Err(refused(group, format_args!("entry {next}"), why));
                }
                next += entries.len() as u64;
            }
            for number in 0..state.snapshot.map_or(0, |snapshot| snapshot.chunks) {
                let missing = || {
                    refused(
                        group,
                        format_args!("chunk {number}"),
                        "the record is missing",
                    )
                };
                let sealed = self.inner.chunk(group, number)?.ok_or_else(missing)?;
                seal.open_chunk(group, snapshot.map(|(_, id)| id), number, &sealed)?;
            }
        }
        Ok(())
    }
}

impl<S: LogStore> LogStore for Sealed<S> {
    fn is_durable(&self) -> bool {
        self.inner.is_durable()
    }

    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError> {
        self.inner.groups()
    }

    fn submit(&mut self, plain: WriteBatch) -> Result<Token, SubmitError> {
        let Some(seal) = &self.seal else {
            return self.inner.submit(plain);
        };
        let reason = match seal.seal(&plain) {
            Ok((sealed, ledger)) => match self.inner.submit(sealed) {
                Ok(token) => {
                    seal.note_queued(&plain, ledger);
                    return Ok(token);
                }
                Err(SubmitError::Refused { reason, .. }) => reason,
                Err(_) => return Err(SubmitError::Full(Box::new(plain))),
            },
            Err(reason) => reason,
        };
        let batch = Box::new(plain);
        Err(SubmitError::Refused { batch, reason })
    }

    fn completed(&mut self, out: &mut Vec<Completion>) {
        self.inner.completed(out);
    }

    fn wake_on_completion(&mut self, waker: &Waker) {
        self.inner.wake_on_completion(waker);
    }

    fn write(&mut self, plain: WriteBatch) -> Result<(), StoreError> {
        let Some(seal) = &self.seal else {
            return self.inner.write(plain);
        };
        let (sealed, ledger) = seal.seal(&plain)?;
        self.inner.write(sealed)?;
        seal.note_queued(&plain, ledger);
        Ok(())
    }

    fn load(&mut self, group: GroupId) -> Result<Option<GroupState>, StoreError> {
        match &self.seal {
            Some(seal) => Ok(seal.load(&mut self.inner, group)?.map(|found| found.state)),
            None => self.inner.load(group),
        }
    }

    fn entries(
        &mut self,
        group: GroupId,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let entries = self.inner.entries(group, range, max_bytes)?;
        match &self.seal {
            // The header is taken after the read, so that it knows the run of every entry.
            Some(seal) => seal.open_entries(group, &seal.ledger(group)?.header, entries),
            None => Ok(entries),
        }
    }

    fn chunk(&mut self, group: GroupId, number: u32) -> Result<Option<Bytes>, StoreError> {
        let chunk = self.inner.chunk(group, number)?;
        let (Some(seal), Some(sealed)) = (&self.seal, &chunk) else {
            return Ok(chunk);
        };
        let snapshot = seal.ledger(group)?.snapshot;
        seal.open_chunk(group, snapshot, number, sealed).map(Some)
    }

    /// Also fails if this process has used the group before, and the disk was rolled back since.
    fn open(&mut self, group: GroupId, fresh: Incarnation) -> Result<GroupState, StoreError> {
        let Some(seal) = self.seal.clone() else {
            return self.inner.open(group, fresh);
        };
        let found = seal.load(&mut self.inner, group)?;
        seal.check_not_rolled_back(group, found.as_ref())?;
        if let Some(loaded) = found {
            return Ok(seal.resume(group, loaded));
        }
        self.write(WriteBatch::new(group).create(fresh))?;
        Ok(GroupState::new(fresh))
    }
}

impl<S: fmt::Debug> fmt::Debug for Sealed<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sealed")
            .field("inner", &self.inner)
            .field("has_cipher", &self.seal.is_some())
            .finish()
    }
}
