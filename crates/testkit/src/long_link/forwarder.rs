//! The thread that carries packets between two tun devices.

use {
    super::{LinkSettings, direction::Direction, tun},
    mio::{Events, Interest, Poll, Token, unix::SourceFd},
    std::{
        fs::File,
        io::{self, ErrorKind, Read, Write},
        os::fd::AsRawFd,
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering},
        },
        thread::{self, JoinHandle},
        time::{Duration, Instant},
    },
};

/// How long a busy link lets packets collect. Waking for each would cost more than carrying it.
const TICK: Duration = Duration::from_micros(200);

/// The resolution of the timeout of [`Poll`], which rounds up.
const POLL_RESOLUTION: Duration = Duration::from_millis(1);

/// How long an idle link takes to notice that it was dropped.
const LONGEST_WAIT: Duration = Duration::from_millis(50);

/// The most packets that are read or written in a row, so that neither direction holds up the other.
const BATCH: usize = 64;

/// Forwards packets until it is dropped.
#[derive(Debug)]
pub(super) struct Forwarder {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

impl Forwarder {
    pub(super) fn start(devices: [File; 2], settings: LinkSettings) -> io::Result<Self> {
        let poll = Poll::new()?;
        for device in &devices {
            let source = &mut SourceFd(&device.as_raw_fd());
            (poll.registry()).register(source, Token(0), Interest::READABLE)?;
        }
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = thread::Builder::new()
            .name("long-link".into())
            .spawn(move || forward(&devices, settings, poll, &stopped))?;
        let thread = Some(thread);
        Ok(Self { stop, thread })
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let outcome = self.thread.take().map(JoinHandle::join);
        let has_worked = matches!(outcome, Some(Ok(Ok(()))));
        assert!(
            has_worked || thread::panicking(),
            "the link stopped forwarding packets: {outcome:?}"
        );
    }
}

fn forward(
    devices: &[File; 2],
    settings: LinkSettings,
    mut poll: Poll,
    stop: &AtomicBool,
) -> io::Result<()> {
    let mut directions = [0, 1].map(|end| Direction::new(settings, end, Instant::now()));
    let mut events = Events::with_capacity(2);
    while !stop.load(Ordering::Relaxed) {
        let mut most = 0;
        for (end, direction) in directions.iter_mut().enumerate() {
            most = most.max(read_batch(&devices[end], direction)?);
            most = most.max(write_batch(&devices[1 - end], direction)?);
        }
        if most == BATCH {
            continue;
        }
        let next = directions.iter().filter_map(Direction::next_arrival).min();
        let wait = next.map_or(LONGEST_WAIT, |next| {
            next.saturating_duration_since(Instant::now())
        });
        if most > 0 || wait <= POLL_RESOLUTION {
            thread::sleep(TICK);
            continue;
        }
        let timeout = wait.min(LONGEST_WAIT).saturating_sub(POLL_RESOLUTION);
        match poll.poll(&mut events, Some(timeout)) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Moves packets from `device` into `direction`, and returns how many there were.
fn read_batch(mut device: &File, direction: &mut Direction) -> io::Result<usize> {
    let mut packet = [0; tun::MTU];
    for count in 0..BATCH {
        match device.read(&mut packet) {
            Ok(length) if packet[0] >> 4 == 4 => direction.send(Instant::now(), &packet[..length]),
            // The kernel's own IPv6 solicitations would change which packets a seed loses.
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(count),
            Err(error) => return Err(error),
        }
    }
    Ok(BATCH)
}

/// Writes the packets that have arrived to `device`, and returns how many there were.
fn write_batch(mut device: &File, direction: &mut Direction) -> io::Result<usize> {
    let now = Instant::now();
    for count in 0..BATCH {
        match direction.receive(now) {
            Some(packet) => device.write_all(&packet)?,
            None => return Ok(count),
        }
    }
    Ok(BATCH)
}
