//! [`SocketWriter`]: the sending end of a socket.

use {
    super::{
        quota::Permit,
        wire::{Ack, Records},
    },
    crate::transport::links::substream::{
        chunks,
        record::{Cipher, Keys, MAX_RECORD_BYTES},
    },
    bytes::Bytes,
    core::{
        future::poll_fn,
        pin::Pin,
        sync::atomic::Ordering,
        task::{Context, Poll, ready},
        time::Duration,
    },
    mosaik_primitives::Limits,
    std::{
        collections::VecDeque,
        io::{self, ErrorKind},
    },
    tokio::{
        net::TcpStream,
        time::{Instant, Sleep},
    },
};

/// A socket ends when this passes without a new acknowledgement. It is well below the election timeout
/// of groups, so that a socket whose packets are dropped causes no election.
const ACK_TIMEOUT: Duration = Duration::from_millis(400);
/// A socket ends after this many bytes, a fifth of what one key may encrypt (RFC 8446, section 5.5).
const MAX_BYTES: u64 = 64 << 30;
/// The most unacknowledged bytes that a sender keeps, whatever window the receiver announces.
const MAX_WINDOW_BYTES: u32 = Limits::DEFAULT.substream_window_bytes;

pub(in crate::transport::links::substream) struct SocketWriter {
    socket: TcpStream,
    data: Cipher,
    acks: Records,
    /// The last record, of which the socket has taken `flushed` bytes.
    record: Vec<u8>,
    flushed: usize,
    /// The bytes from offset `acked` to offset `written`.
    unacked: VecDeque<Bytes>,
    acked: u64,
    written: u64,
    window: u64,
    timeout: Pin<Box<Sleep>>,
    permit: Permit,
}

impl SocketWriter {
    /// Waits for the first acknowledgement, which only the link's peer can produce.
    pub(super) async fn accept(
        mut socket: TcpStream,
        keys: Keys,
        permit: Permit,
    ) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        let mut acks = Records::new(keys.acks, Ack::BYTES);
        let first = Ack::decode(poll_fn(|cx| acks.poll_next(&mut socket, cx)).await?)?;
        permit.sockets.opened.increment(1);
        Ok(Self {
            socket,
            data: keys.data,
            acks,
            record: Vec::new(),
            flushed: 0,
            unacked: VecDeque::new(),
            acked: 0,
            written: 0,
            window: first.window.min(MAX_WINDOW_BYTES).into(),
            timeout: Box::pin(tokio::time::sleep(ACK_TIMEOUT)),
            permit,
        })
    }

    /// Takes as much of `chunks` as the window allows, and returns the number of bytes. Afterwards,
    /// [`Self::poll_progress`] must run if [`Self::is_flushed`] does not hold.
    pub(crate) fn write(&mut self, chunks: &[Bytes]) -> usize {
        let capacity = self.window - (self.written - self.acked);
        let len = chunks::len(chunks, MAX_RECORD_BYTES.min(capacity as usize));
        if len == 0 || !self.is_flushed() {
            return 0;
        }
        let before = self.unacked.len();
        self.unacked.extend(chunks::front(chunks, len));
        self.record.clear();
        let parts = self.unacked.range(before..).map(Bytes::as_ref);
        self.data.seal(parts, &mut self.record);
        // An error occurs again in `poll_progress`.
        self.flushed = self.socket.try_write(&self.record).unwrap_or(0);
        self.written += len as u64;
        let sent = &self.permit.sockets.sent;
        sent.fetch_add(len as u64, Ordering::Relaxed);
        len
    }

    pub(crate) const fn is_flushed(&self) -> bool {
        self.flushed == self.record.len()
    }

    /// Sends the rest of the last record and reads acknowledgements. Resolves when [`Self::write`]
    /// may be able to take more, or with the reason why the socket must end.
    pub(crate) fn poll_progress(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Poll::Ready(record) = self.acks.poll_next(&mut self.socket, cx) {
            return Poll::Ready(self.on_ack(Ack::decode(record?)?));
        }
        if self.timeout.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(ErrorKind::TimedOut.into()));
        }
        while !self.is_flushed() {
            ready!(self.socket.poll_write_ready(cx))?;
            match self.socket.try_write(&self.record[self.flushed..]) {
                Ok(len) => {
                    self.flushed += len;
                    return Poll::Ready(Ok(()));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        Poll::Pending
    }

    fn on_ack(&mut self, ack: Ack) -> io::Result<()> {
        if ack.offset <= self.acked || ack.offset > self.written {
            return Err(ErrorKind::InvalidData.into());
        }
        while self.acked < ack.offset
            && let Some(read) = chunks::pop(&mut self.unacked, (ack.offset - self.acked) as usize)
        {
            self.acked += read.len() as u64;
        }
        if self.acked >= MAX_BYTES || self.permit.is_revoked() {
            return Err(ErrorKind::QuotaExceeded.into());
        }
        self.timeout.as_mut().reset(Instant::now() + ACK_TIMEOUT);
        Ok(())
    }

    /// Closes the socket. Returns the acknowledged offset, and the bytes that follow it.
    pub(crate) fn close(self) -> (u64, VecDeque<Bytes>) {
        (self.acked, self.unacked)
    }

    /// Makes the socket fail, as a reset by a firewall would.
    #[cfg(test)]
    pub(crate) fn corrupt(&self) {
        // If the socket is full, this attempt has no effect.
        let _ = self.socket.try_write(&[0xff; 64]);
    }
}
