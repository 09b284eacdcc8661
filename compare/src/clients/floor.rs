//! The floor: the least that a durable publish on three servers can cost on this machine.
//!
//! All topics share one log of items with equal sizes, so a position in bytes says what is durable.
//! The first server leads. There are no elections, sessions, checksums, encryption or segment files.
//! As in mosaik, only the journal's thread waits for the disk.

use {
    super::eventually,
    crate::{
        job::{Job, Measured, READY, Result, Role},
        method,
    },
    bytes::Bytes,
    std::{
        collections::VecDeque,
        fs::File,
        io::{self, Read, Write},
        net::{TcpListener, TcpStream},
        os::unix::fs::FileExt,
        process,
        sync::{Arc, Condvar, Mutex},
        thread,
        time::Duration,
    },
    tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        sync::{mpsc, oneshot},
    },
};

const JOURNAL_BYTES: u64 = 8 << 20;
/// How often the leader writes to the follower that no commit waits for.
const DEFERRAL: Duration = Duration::from_millis(4);

/// Bytes that wait for another thread.
#[derive(Default)]
struct Queue {
    bytes: Mutex<Vec<u8>>,
    filled: Condvar,
}

impl Queue {
    fn push(&self, bytes: &[u8]) {
        self.bytes.lock().expect("no holder panics").extend(bytes);
        self.filled.notify_one();
    }

    /// Waits for bytes, and replaces `taken` with all of them.
    fn take(&self, taken: &mut Vec<u8>) {
        taken.clear();
        let bytes = self.bytes.lock().expect("no holder panics");
        let bytes = self.filled.wait_while(bytes, |bytes| bytes.is_empty());
        std::mem::swap(&mut *bytes.expect("no holder panics"), taken);
    }
}

/// Starts a thread. Its failure ends the process, which the runner reports.
fn spawn(work: impl FnOnce() -> io::Result<()> + Send + 'static) {
    thread::spawn(|| {
        if let Err(error) = work() {
            eprintln!("{error}");
            process::exit(1);
        }
    });
}

/// Starts the thread that syncs the queue's bytes, and passes each durable position to `synced`.
fn start_journal(
    file: File,
    mut synced: impl FnMut(u64) -> io::Result<()> + Send + 'static,
) -> Arc<Queue> {
    let queue = Arc::new(Queue::default());
    let waiting = Arc::clone(&queue);
    spawn(move || {
        let (mut commit, mut end) = (Vec::new(), 0);
        loop {
            waiting.take(&mut commit);
            file.write_all_at(&commit, end % JOURNAL_BYTES)?;
            file.sync_data()?;
            end += commit.len() as u64;
            synced(end)?;
        }
    });
    queue
}

/// Passes on what arrives. Returns once the runner is ending the processes.
fn receive(
    mut from: TcpStream,
    mut consume: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 20];
    while let len @ 1.. = from.read(&mut buffer).unwrap_or(0) {
        consume(&buffer[..len])?;
    }
    Ok(())
}

/// The leader's view of the log.
struct Commits {
    client: TcpStream,
    /// Each server's durable position.
    durable: [u64; 3],
    acknowledged: u64,
}

fn record(commits: &Mutex<Commits>, server: usize, position: u64) -> io::Result<()> {
    let mut commits = commits.lock().expect("no holder panics");
    commits.durable[server] = position;
    let mut sorted = commits.durable;
    sorted.sort_unstable();
    if sorted[1] > std::mem::replace(&mut commits.acknowledged, sorted[1]) {
        // The client closes its connection once it has its result.
        drop(commits.client.write_all(&sorted[1].to_le_bytes()));
    }
    Ok(())
}

fn lead(listener: &TcpListener, journal: File) -> io::Result<()> {
    let accept = || {
        let (stream, _) = listener.accept()?;
        stream.set_nodelay(true).map(|()| stream)
    };
    let (mut near, mut far, client) = (accept()?, accept()?, accept()?);
    let commits = Arc::new(Mutex::new(Commits {
        client: client.try_clone()?,
        durable: [0; 3],
        acknowledged: 0,
    }));
    for (server, mut follower) in [(1, near.try_clone()?), (2, far.try_clone()?)] {
        let commits = Arc::clone(&commits);
        spawn(move || {
            let mut position = [0; 8];
            loop {
                follower.read_exact(&mut position)?;
                record(&commits, server, u64::from_le_bytes(position))?;
            }
        });
    }
    let journal = start_journal(journal, move |end| record(&commits, 0, end));
    let deferred = Arc::new(Mutex::new(Vec::new()));
    let waiting = Arc::clone(&deferred);
    spawn(move || {
        let mut taken = Vec::new();
        loop {
            thread::sleep(DEFERRAL);
            std::mem::swap(&mut *waiting.lock().expect("no holder panics"), &mut taken);
            far.write_all(&taken)?;
            taken.clear();
        }
    });
    receive(client, |bytes| {
        near.write_all(bytes)?;
        journal.push(bytes);
        deferred.lock().expect("no holder panics").extend(bytes);
        Ok(())
    })
}

fn serve(job: &Job) -> io::Result<Measured> {
    let mut journal = File::create(job.directory.join(job.bind.port().to_string()))?;
    // A sync changes no metadata once the blocks exist.
    (0..JOURNAL_BYTES / 4_096).try_for_each(|_| journal.write_all(&[0; 4_096]))?;
    journal.sync_all()?;
    if let Some(leader) = job.peers.first() {
        let leader = TcpStream::connect(leader)?;
        leader.set_nodelay(true)?;
        let mut replies = leader.try_clone()?;
        let journal = start_journal(journal, move |end| replies.write_all(&end.to_le_bytes()));
        println!("{READY}");
        receive(leader, |bytes| {
            journal.push(bytes);
            Ok(())
        })?;
    } else {
        let listener = TcpListener::bind(job.bind)?;
        println!("{READY}");
        lead(&listener, journal)?;
    }
    loop {
        thread::park();
    }
}

/// Sends all waiting items in one write, once the previous ones are acknowledged.
async fn send(
    mut leader: tokio::net::TcpStream,
    mut items: mpsc::Receiver<(Bytes, oneshot::Sender<()>)>,
) -> io::Result<()> {
    let (mut batch, mut bytes, mut waiting) = (Vec::new(), Vec::new(), VecDeque::new());
    let mut end = 0;
    while items.recv_many(&mut batch, usize::MAX).await > 0 {
        bytes.clear();
        for (item, caller) in batch.drain(..) {
            bytes.extend_from_slice(&item);
            end += item.len() as u64;
            waiting.push_back((end, caller));
        }
        leader.write_all(&bytes).await?;
        while !waiting.is_empty() {
            let durable = leader.read_u64_le().await?;
            let count = waiting.partition_point(|(end, _)| *end <= durable);
            for (_, caller) in waiting.drain(..count) {
                // Callers are cancelled at the end of the measurement.
                let _ = caller.send(());
            }
        }
    }
    Ok(())
}

pub(super) async fn run(job: &Job) -> Result<Measured> {
    if job.role == Role::Keep {
        return Ok(serve(job)?);
    }
    let address = *job.peers.first().ok_or("no server is given")?;
    let leader = eventually(async || Ok(tokio::net::TcpStream::connect(address).await?)).await;
    leader.set_nodelay(true)?;
    let (items, queue) = mpsc::channel(job.callers);
    let writes = method::writes(job, move |_, _, value| {
        let items = items.clone();
        async move {
            let (caller, acknowledged) = oneshot::channel();
            items.send((value, caller)).await?;
            Ok(acknowledged.await?)
        }
    });
    tokio::select! {
        measured = writes => measured,
        ended = tokio::spawn(send(leader, queue)) => ended?.map_err(Into::into).and(Err("the callers have gone".into())),
    }
}
