//! [`SimulatedDisk`]: files in memory that fail in the ways that real disks can.

use {
    super::SplitMix,
    crate::disk::{Media, Medium},
    std::{
        collections::VecDeque,
        fmt, io, mem,
        sync::{Arc, Mutex, MutexGuard, PoisonError},
    },
};

/// A simulated disk that holds the files of one store. Written data can be lost until it is synced.
///
/// In a power failure, every unsynced write is split into sectors, and chance decides for each
/// sector whether it survives, independently of all others. After a failed sync, the affected data
/// can still be read but is lost, as on Linux.
pub struct SimulatedDisk(Mutex<State>);

impl fmt::Debug for SimulatedDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state();
        let mut debug = f.debug_struct("SimulatedDisk");
        debug
            .field("used", &state.used())
            .field("powered", &state.powered);
        debug.finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct State {
    files: [FileState; FILES],
    unsynced: VecDeque<(usize, Change)>,
    rng: SplitMix,
    capacity_bytes: u64,
    cut_after: Option<u64>,
    fail_sync: bool,
    fail_write: bool,
    powered: bool,
    syncs: u64,
}

#[derive(Debug, Default)]
struct FileState {
    /// The content that reads return.
    seen: Vec<u8>,
    /// The content that survives a power failure.
    durable: Vec<u8>,
}

/// The number of files in a store: one for all tables and two for the journal.
const FILES: usize = 3;

#[derive(Debug)]
struct SimulatedFile {
    disk: Arc<SimulatedDisk>,
    number: usize,
}

#[derive(Debug)]
enum Change {
    Write { offset: usize, data: Vec<u8> },
    Resize(usize),
}

impl SimulatedDisk {
    /// A disk with empty files.
    pub fn new(seed: u64) -> Self {
        Self(Mutex::new(State {
            files: Default::default(),
            unsynced: VecDeque::new(),
            rng: SplitMix::new(seed),
            capacity_bytes: u64::MAX,
            cut_after: None,
            fail_sync: false,
            fail_write: false,
            powered: true,
            syncs: 0,
        }))
    }

    /// Creates a disk whose durable contents are `image`, as returned by [`Self::image`].
    pub fn with_image(seed: u64, image: &[Vec<u8>]) -> Self {
        let disk = Self::new(seed);
        for (file, content) in disk.state().files.iter_mut().zip(image) {
            *file = FileState {
                seen: content.clone(),
                durable: content.clone(),
            };
        }
        disk
    }

    /// The files, for [`DiskStore::open_media`](crate::DiskStore::open_media).
    pub fn media(self: &Arc<Self>) -> Media {
        let file = |number| -> Arc<dyn Medium> {
            Arc::new(SimulatedFile {
                disk: Arc::clone(self),
                number,
            })
        };
        Media {
            name: "disk".to_owned(),
            tables: file(0),
            journals: [file(1), file(2)],
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Cuts the power after `operations` more writes, resizes and syncs have succeeded.
    pub fn cut_power_after(&self, operations: u64) {
        self.state().cut_after = Some(operations);
    }

    /// Power-cycles the disk, losing a random part of the unsynced data. Any store that used the
    /// disk must be closed first.
    pub fn restore_power(&self) {
        let state = &mut *self.state();
        // Vary the share of unsynced sectors that survive, from none to all.
        let survive_permille = [0, 100, 500, 900, 1_000][state.rng.below(5) as usize];
        let sector_len = [64, 512, 4_096][state.rng.below(3) as usize];
        while let Some((file, change)) = state.unsynced.pop_front() {
            let durable = &mut state.files[file].durable;
            match change {
                Change::Resize(len) => {
                    if state.rng.chance(survive_permille) {
                        durable.resize(len, 0);
                    }
                }
                Change::Write { offset, data } => {
                    let mut done = 0;
                    while done < data.len() {
                        let len = sector_len - (offset + done) % sector_len;
                        let end = data.len().min(done + len);
                        if state.rng.chance(survive_permille) {
                            overlay(durable, offset + done, &data[done..end]);
                        }
                        done = end;
                    }
                }
            }
        }
        for file in &mut state.files {
            file.seen = file.durable.clone();
        }
        state.cut_after = None;
        state.fail_sync = false;
        state.fail_write = false;
        state.powered = true;
    }

    /// Makes the next sync fail. The affected data is lost, although reads still return it.
    pub fn fail_next_sync(&self) {
        self.state().fail_sync = true;
    }

    /// Makes the next write fail with an I/O error.
    pub fn fail_next_write(&self) {
        self.state().fail_write = true;
    }

    /// Limits the total size of all files.
    pub fn set_capacity(&self, bytes: u64) {
        self.state().capacity_bytes = bytes;
    }

    /// The total size of all files, in bytes.
    pub fn used(&self) -> u64 {
        self.state().used()
    }

    /// The contents of all files, as reads see them.
    pub fn image(&self) -> Vec<Vec<u8>> {
        self.state()
            .files
            .iter()
            .map(|file| file.seen.clone())
            .collect()
    }

    /// The number of successful syncs so far.
    pub fn syncs(&self) -> u64 {
        self.state().syncs
    }
}

/// Copies `data` into `image`, extending the image in case a power failure undid an earlier resize.
fn overlay(image: &mut Vec<u8>, offset: usize, data: &[u8]) {
    let end = offset + data.len();
    if image.len() < end {
        image.resize(end, 0);
    }
    image[offset..end].copy_from_slice(data);
}

impl State {
    fn used(&self) -> u64 {
        self.files.iter().map(|file| file.seen.len() as u64).sum()
    }

    fn operate(&mut self) -> io::Result<()> {
        if let Some(left) = &mut self.cut_after {
            match left.checked_sub(1) {
                Some(fewer) => *left = fewer,
                None => self.powered = false,
            }
        }
        self.check_power()
    }

    fn check_power(&self) -> io::Result<()> {
        if self.powered {
            Ok(())
        } else {
            Err(io::Error::other("power is off"))
        }
    }
}

impl Medium for SimulatedFile {
    fn len(&self) -> io::Result<u64> {
        let state = self.disk.state();
        state.check_power()?;
        Ok(state.files[self.number].seen.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let state = self.disk.state();
        state.check_power()?;
        let offset = offset as usize;
        let data = state.files[self.number]
            .seen
            .get(offset..offset + out.len());
        out.copy_from_slice(data.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.operate()?;
        let before = state.files[self.number].seen.len() as u64;
        if len > before && state.used() - before + len > state.capacity_bytes {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let len = len as usize;
        state.files[self.number].seen.resize(len, 0);
        state.unsynced.push_back((self.number, Change::Resize(len)));
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.disk.state();
        state.operate()?;
        if mem::take(&mut state.fail_write) {
            return Err(io::Error::other("injected write error"));
        }
        let offset = offset as usize;
        overlay(&mut state.files[self.number].seen, offset, data);
        let change = Change::Write {
            offset,
            data: data.to_vec(),
        };
        state.unsynced.push_back((self.number, change));
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let state = &mut *self.disk.state();
        state.operate()?;
        let unsynced = mem::take(&mut state.unsynced);
        let (ours, others) = unsynced
            .into_iter()
            .partition(|(file, _)| *file == self.number);
        state.unsynced = others;
        if mem::take(&mut state.fail_sync) {
            return Err(io::Error::other("injected fsync error"));
        }
        let ours: VecDeque<(usize, Change)> = ours;
        let durable = &mut state.files[self.number].durable;
        for (_, change) in ours {
            match change {
                Change::Write { offset, data } => overlay(durable, offset, &data),
                Change::Resize(len) => durable.resize(len, 0),
            }
        }
        state.syncs += 1;
        Ok(())
    }
}
