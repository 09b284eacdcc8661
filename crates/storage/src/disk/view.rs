//! [`View`]: a copy-on-write overlay that leaves the underlying file unchanged.
//!
//! Even a read-only store has to write, to repair the tables after a crash and to replay the
//! journal. A view keeps these writes in memory. The journal's size bounds them, because a
//! read-only store accepts no batches.

use {
    super::{medium::Medium, queue::lock},
    std::{
        collections::BTreeMap,
        io,
        sync::{Arc, Mutex},
    },
};

const PAGE_BYTES: u64 = 4_096;
type Page = [u8; PAGE_BYTES as usize];

#[derive(Debug)]
pub(super) struct View {
    medium: Arc<dyn Medium>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    len: u64,
    /// The length of the prefix of the underlying file that is still visible. Truncating the
    /// view lowers it, and extending the view does not raise it again.
    stored: u64,
    /// Modified pages, by page number.
    written: BTreeMap<u64, Box<Page>>,
}

impl View {
    pub(super) fn new(medium: Arc<dyn Medium>) -> io::Result<Self> {
        let len = medium.len()?;
        let state = State {
            len,
            stored: len,
            written: BTreeMap::new(),
        };
        Ok(Self {
            medium,
            state: Mutex::new(state),
        })
    }

    /// Returns the total size of the modified pages, an upper bound on the disk space they need.
    pub(super) fn written_bytes(&self) -> u64 {
        lock(&self.state).written.len() as u64 * PAGE_BYTES
    }

    /// Reads the underlying file at `offset`, substituting zeros beyond its first `stored` bytes.
    fn read_stored(&self, stored: u64, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let there = stored.saturating_sub(offset).min(out.len() as u64) as usize;
        let (there, beyond) = out.split_at_mut(there);
        beyond.fill(0);
        if there.is_empty() {
            return Ok(());
        }
        self.medium.read(offset, there)
    }
}

/// Splits `offset..offset + len` at page boundaries into (page number, offset in page, length).
fn parts(offset: u64, len: usize) -> impl Iterator<Item = (u64, usize, usize)> {
    let end = offset + len as u64;
    let mut at = offset;
    std::iter::from_fn(move || {
        let (page, start) = (at / PAGE_BYTES, at % PAGE_BYTES);
        let len = (PAGE_BYTES - start).min(end - at);
        at += len;
        (len > 0).then_some((page, start as usize, len as usize))
    })
}

impl Medium for View {
    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.state).len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let state = lock(&self.state);
        if offset + out.len() as u64 > state.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.read_stored(state.stored, offset, out)?;
        let mut done = 0;
        for (page, start, len) in parts(offset, out.len()) {
            if let Some(page) = state.written.get(&page) {
                out[done..done + len].copy_from_slice(&page[start..start + len]);
            }
            done += len;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let state = &mut *lock(&self.state);
        state.len = len;
        if len < state.stored {
            state.stored = len;
        }
        let (last, end) = (len / PAGE_BYTES, (len % PAGE_BYTES) as usize);
        state.written.split_off(&(last + 1));
        if let Some(page) = state.written.get_mut(&last) {
            page[end..].fill(0);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let state = &mut *lock(&self.state);
        let mut done = 0;
        for (number, start, len) in parts(offset, data.len()) {
            if !state.written.contains_key(&number) {
                let mut page = Box::new([0; PAGE_BYTES as usize]);
                self.read_stored(state.stored, number * PAGE_BYTES, &mut page[..])?;
                state.written.insert(number, page);
            }
            let page = state
                .written
                .get_mut(&number)
                .expect("the page was inserted above");
            page[start..start + len].copy_from_slice(&data[done..done + len]);
            done += len;
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::faulty::{SimulatedDisk, SplitMix},
    };

    #[test]
    fn view_behaves_like_the_file_without_modifying_it() {
        let mut rng = SplitMix::new(4);
        let content: Vec<u8> = (0..30_000).map(|_| rng.below(256) as u8).collect();
        let image = [content.clone(), content.clone(), Vec::new()];
        let disk = Arc::new(SimulatedDisk::with_image(1, &image));
        let media = disk.media();
        let view = View::new(media.tables).expect("the disk works");
        let [file, _] = media.journals;
        for _ in 0..2_000 {
            let len = file.len().expect("the disk works");
            assert_eq!(view.len().expect("a view works"), len);
            match rng.below(10) {
                0 => {
                    let len = rng.below(60_000);
                    file.set_len(len).expect("the disk works");
                    view.set_len(len).expect("a view works");
                }
                1..5 => {
                    let offset = rng.below(len + 1);
                    let data = vec![rng.below(256) as u8; rng.below(len - offset + 1) as usize / 3];
                    file.write(offset, &data).expect("the disk works");
                    view.write(offset, &data).expect("a view works");
                }
                _ => {
                    let offset = rng.below(len + 1);
                    let mut expected = vec![0; rng.below(len - offset + 1) as usize];
                    let mut read = expected.clone();
                    file.read(offset, &mut expected).expect("the disk works");
                    view.read(offset, &mut read).expect("a view works");
                    assert!(read == expected, "{} bytes at {offset}", read.len());
                }
            }
        }
        let len = file.len().expect("the disk works");
        let beyond = view.read(len, &mut [0]).expect_err("nothing is there");
        assert_eq!(beyond.kind(), io::ErrorKind::UnexpectedEof);
        assert!(disk.image()[0] == content, "the file is unchanged");
    }
}
