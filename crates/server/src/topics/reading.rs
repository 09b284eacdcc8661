//! Reads verified records. A segment that this keeper lacks, or finds damaged, comes from another
//! keeper.

use {
    super::replica::Replica,
    bytes::Bytes,
    core::time::Duration,
    futures::future::select_ok,
    mosaik_node::cluster::positional::ask,
    mosaik_peers::util::PeerId,
    mosaik_storage::segments::{self, Record},
    mosaik_topics::{
        Error,
        state::{Grant, Kept, Place, Segment},
        wire::{Answer, Call, Request, Seek},
    },
    tokio::time::{Instant, sleep, timeout},
};

pub(super) const PAGE_BYTES: usize = 512 << 10;
const PART_BYTES: usize = 64 << 10;
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// A copy in the background pauses this many times as long as it works, so that commits keep their
/// latency.
const PAUSE_FACTOR: u32 = 2;
/// Limits the pause after a part, because a longer wait was for the network.
const MAX_PAUSE: Duration = Duration::from_millis(5);

/// Returns about `len` bytes from `offset` on, out of the `records` that start at `position`.
fn excerpt(records: &[u8], position: u64, offset: u64, len: usize) -> (Place, Bytes) {
    let (mut from, mut upto) = (0, 0);
    for record in Record::all(records) {
        upto += record.size();
        if record.offset < offset {
            from = upto;
        } else if upto - from >= len {
            break;
        }
    }
    let position = position + from as u64;
    (
        Place { offset, position },
        Bytes::copy_from_slice(&records[from..upto]),
    )
}

fn is_record_of(item: &Kept, bytes: &[u8]) -> bool {
    bytes.starts_with(&item.crc.to_le_bytes()) && segments::verify(bytes).0 == bytes.len()
}

impl Replica {
    pub(super) async fn bytes(
        &self,
        segment: u64,
        from: u64,
        len: usize,
    ) -> std::io::Result<Vec<u8>> {
        let queued = self.store.files.queued(from, len);
        if queued.len() == len {
            return Ok(queued);
        }
        let _permit = self.node.reads.acquire().await;
        self.blocking(move |store| store.files.read(segment, from, len))
            .await
    }

    async fn fetch_part(&self, peer: PeerId, segment: u64, from: u64, len: usize) -> Option<Bytes> {
        let types = self.store.state.read().types_version;
        let stamp = self
            .node
            .keeper
            .identity()
            .map(|identity| identity.stamp(None));
        let call = Call {
            topic: self.store.name.clone(),
            stamp,
            types: Some(types),
            request: Request::Fetch {
                segment,
                from,
                len: len as u32,
            },
        };
        let reply = Box::pin(ask(&self.node.calls, &peer, call));
        let reply = timeout(FETCH_TIMEOUT, reply).await.ok()?.ok()?;
        match reply.answer {
            Answer::Part(part) if part.len() == len => Some(part),
            _ => None,
        }
    }

    /// Returns a verified copy of the segment from another keeper.
    async fn fetch(&self, segment: &Segment, is_urgent: bool) -> Option<Vec<u8>> {
        let (mut peers, id) = (self.log.group.bonds().all_peers(), segment.id());
        while !peers.is_empty() {
            // The first keeper to send the last byte is alive, near and up to date.
            let probes = peers.iter().map(|&peer| {
                Box::pin(async move {
                    self.fetch_part(peer, id, segment.end.position - 1, 1)
                        .await
                        .map(|_| peer)
                        .ok_or(())
                })
            });
            let peer = select_ok(probes).await.ok()?.0;
            peers.retain(|other| *other != peer);
            let (mut bytes, mut step) = (Vec::with_capacity(segment.len()), PART_BYTES);
            while let (left @ 1.., started) = (segment.len() - bytes.len(), Instant::now())
                && let Some(part) = self
                    .fetch_part(peer, id, id + bytes.len() as u64, left.min(step))
                    .await
            {
                bytes.extend_from_slice(&part);
                step = if is_urgent || started.elapsed() > 4 * MAX_PAUSE {
                    PAGE_BYTES
                } else {
                    PART_BYTES
                };
                if !is_urgent {
                    sleep(MAX_PAUSE.min(started.elapsed() * PAUSE_FACTOR)).await;
                }
            }
            if segments::verify(&bytes) == (segment.len(), segment.checksum) {
                return Some(bytes);
            }
        }
        None
    }

    /// Reads and verifies a segment's file, and records the verdict.
    pub(super) async fn verify(&self, segment: Segment) -> Option<Vec<u8>> {
        let _permit = self.node.reads.acquire().await;
        self.blocking(move |store| {
            let bytes = store.files.read_whole(&segment);
            store.record_check(&segment, bytes.is_some());
            bytes
        })
        .await
    }

    /// Returns all records of a segment, and repairs its file if necessary.
    pub(super) async fn whole(&self, segment: Segment, is_urgent: bool) -> Result<Bytes, Error> {
        if let Some(bytes) = self.verify(segment).await {
            return Ok(bytes.into());
        }
        let _permit = self.store.repairing.lock().await;
        if let Some(bytes) = self.verify(segment).await {
            return Ok(bytes.into());
        }
        let damaged = Error::damaged(segment.start.offset, segment.end.offset);
        let bytes = Bytes::from(self.fetch(&segment, is_urgent).await.ok_or(damaged)?);
        Ok(self
            .blocking(move |store| {
                match store.files.replace(segment.id(), &bytes) {
                    Ok(()) => store.record_check(&segment, true),
                    // The segment stays missing, which is reported.
                    Err(error) => debug!(%error, "a fetched segment cannot be stored"),
                }
                bytes
            })
            .await)
    }

    /// Returns about `len` bytes of records from `at` on, with their actual position. The records
    /// are empty only at the topic's end.
    pub(super) async fn page(&self, at: Place, len: usize) -> Result<(Place, Bytes), Error> {
        let Some(segment) = self.store.state.read().locate(at.offset)? else {
            return Ok((at, Bytes::new()));
        };
        let is_trusted = !self.store.unverified.lock().contains_key(&segment.id());
        let part = self.store.marks.around(&segment, at.offset, len);
        let (from, upto) = (part.start.at.position, part.end.at.position);
        let is_claim = len < PAGE_BYTES;
        if is_claim && let Some(bytes) = self.store.marks.cached_part(&part) {
            return Ok(excerpt(&bytes, from, at.offset, len));
        }
        if is_trusted
            && let Ok(bytes) = self.bytes(segment.id(), from, (upto - from) as usize).await
            && self.store.marks.verify(&part, &bytes)
        {
            let bytes = Bytes::from(bytes);
            if is_claim {
                self.store.marks.cache_part(part, &bytes);
            }
            return Ok(excerpt(&bytes, from, at.offset, len));
        }
        let whole = self.whole(segment, true).await;
        // Retention may have removed the segment meanwhile.
        let whole = whole.map_err(|damaged| {
            self.store
                .state
                .read()
                .locate(at.offset)
                .err()
                .map_or(damaged, Error::from)
        })?;
        Ok(excerpt(&whole, segment.id(), at.offset, len))
    }

    /// Like [`Self::page`], but returns no records if retention has removed the first.
    pub(super) async fn page_or_nothing(&self, at: Place, len: usize) -> Result<Bytes, Error> {
        match self.page(at, len).await {
            Err(Error::Gap { .. }) => Ok(Bytes::new()),
            page => Ok(page?.1),
        }
    }

    /// Returns the record of each delayed or retried item, or no bytes for one that has been
    /// finished since.
    pub(super) async fn delayed_records(&self, handles: Vec<u64>) -> Result<Vec<Bytes>, Error> {
        if handles.is_empty() {
            return Ok(Vec::new());
        }
        let permit = self.node.reads.acquire().await;
        let read = self.blocking(move |store| {
            let read = |handle| {
                let (item, file) = store.locate_delayed(handle)?;
                let bytes = store
                    .files
                    .read(file.id(), item.position, item.size as usize);
                bytes.ok().filter(|bytes| is_record_of(&item, bytes))
            };
            handles
                .into_iter()
                .map(|handle| (handle, read(handle)))
                .collect::<Vec<_>>()
        });
        let (read, mut records) = (read.await, Vec::new());
        drop(permit);
        let mut whole = None;
        for (handle, bytes) in read {
            records.push(match bytes {
                Some(bytes) => bytes.into(),
                None => Box::pin(self.delayed_from_file(handle, &mut whole)).await?,
            });
        }
        Ok(records)
    }

    /// Reads a delayed or retried item by verifying its whole file. `whole` caches the latest such
    /// file.
    async fn delayed_from_file(
        &self,
        handle: u64,
        whole: &mut Option<(Segment, Bytes)>,
    ) -> Result<Bytes, Error> {
        while let Some((item, file)) = self.store.locate_delayed(handle) {
            let bytes = match whole.take().filter(|cached| cached.0 == file) {
                Some((_, bytes)) => Ok(bytes),
                None => self.whole(file, true).await,
            };
            match bytes {
                Ok(bytes) => {
                    let from = (item.position - file.id()) as usize;
                    let record = Bytes::copy_from_slice(&bytes[from..][..item.size as usize]);
                    *whole = Some((file, bytes));
                    return Ok(record);
                }
                // The item may have been moved meanwhile.
                Err(_) if self.store.state.read().segment(file.id()).is_none() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Bytes::new())
    }

    /// Returns the records of a group's `grants`, except for those that have been removed.
    pub(super) async fn granted(&self, group: &str, grants: &[Grant]) -> Result<Bytes, Error> {
        let handles: Vec<_> = {
            let state = self.store.state.read();
            let group = state.groups.get(group);
            grants
                .iter()
                .map(|grant| group?.handle(grant.at.offset))
                .collect()
        };
        let mut delayed = self
            .delayed_records(handles.iter().copied().flatten().collect())
            .await?
            .into_iter();
        let (mut records, mut grants) = (Vec::new(), grants);
        for run in handles.chunk_by(|a, b| a.is_some() == b.is_some()) {
            let ours;
            (ours, grants) = grants.split_at(run.len());
            if run[0].is_some() {
                delayed
                    .by_ref()
                    .take(run.len())
                    .for_each(|record| records.extend_from_slice(&record));
            } else {
                self.read_log(ours, &mut records).await?;
            }
        }
        Ok(records.into())
    }

    async fn read_log(&self, grants: &[Grant], records: &mut Vec<u8>) -> Result<(), Error> {
        for mut run in grants.chunk_by(|a, b| a.at.offset + 1 == b.at.offset) {
            while let Some(first) = run.first() {
                let len = run.iter().map(|grant| grant.size as usize).sum();
                let page = self.page_or_nothing(first.at, len).await?;
                records.extend_from_slice(&page);
                run = &run[Record::all(&page).count().clamp(1, run.len())..];
            }
        }
        Ok(())
    }

    /// Returns a place whose position is only a hint.
    pub(super) async fn seek(&self, seek: Seek) -> Result<Place, Error> {
        let (segment, time) = {
            let state = self.store.state.read();
            match seek {
                Seek::First => return Ok(state.first()),
                Seek::Now => return Ok(state.end),
                Seek::Offset(offset) if offset > state.end.offset => {
                    return Err(Error::ahead(state.end.offset));
                }
                Seek::Offset(offset) => {
                    return Ok(Place {
                        offset,
                        position: 0,
                    });
                }
                Seek::Time(time) => match state.segments.get(
                    state
                        .segments
                        .partition_point(|segment| segment.last_time < time),
                ) {
                    Some(segment) => (*segment, time),
                    None => return Ok(state.end),
                },
            }
        };
        let whole = self.whole(segment, true).await?;
        Ok(Record::all(&whole)
            .take_while(|record| record.time < time)
            .fold(segment.start, |at, record| at.after(record.size())))
    }
}
