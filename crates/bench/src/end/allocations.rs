//! Counts a server's allocations for `cargo xtask compare --counts`.

use {
    super::job::{ALLOCATIONS, Job},
    std::{
        alloc::{GlobalAlloc, Layout, System},
        io::{self, Write},
        os::unix::net::UnixListener,
        sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
        thread,
    },
};

/// Off by default, because threads would contend for the counters.
static IS_COUNTING: AtomicBool = AtomicBool::new(false);
static COUNT: AtomicUsize = AtomicUsize::new(0);
static BYTES: AtomicUsize = AtomicUsize::new(0);

fn note(bytes: usize) {
    if IS_COUNTING.load(Relaxed) {
        COUNT.fetch_add(1, Relaxed);
        BYTES.fetch_add(bytes, Relaxed);
    }
}

struct Counting;

#[expect(
    unsafe_code,
    reason = "an allocator that counts can be made no other way"
)]
// SAFETY: all calls are forwarded unchanged to `System`, and counting does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        note(layout.size());
        // SAFETY: the caller upholds the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        note(layout.size());
        // SAFETY: the caller upholds the same contract.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        note(size);
        // SAFETY: the caller upholds the same contract.
        unsafe { System.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the same contract.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Starts counting, and tells the totals to whoever connects to a socket in the job's directory.
pub(super) fn count(job: &Job) -> io::Result<()> {
    let path = job
        .directory
        .join(format!("{}.{ALLOCATIONS}", job.bind.port()));
    // A restarted server finds its predecessor's socket.
    if path.exists() {
        std::fs::remove_file(&path)?;
    }
    let listener = UnixListener::bind(path)?;
    IS_COUNTING.store(true, Relaxed);
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (mut runner, _) = listener.accept()?;
            write!(runner, "{} {}", COUNT.load(Relaxed), BYTES.load(Relaxed))?;
        }
    });
    Ok(())
}
