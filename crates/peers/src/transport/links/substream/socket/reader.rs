//! [`SocketReader`]: the receiving end of a socket.

use {
    super::{
        quota::Permit,
        wire::{Ack, Records},
    },
    crate::transport::links::substream::record::{Cipher, Keys, MAX_RECORD_BYTES},
    bytes::Bytes,
    core::{
        net::SocketAddr,
        sync::atomic::Ordering,
        task::{Context, Poll, ready},
        time::Duration,
    },
    std::{io, time::Instant},
    tokio::{io::AsyncWriteExt, net::TcpStream},
};

/// A record is acknowledged if the last acknowledgement is this old, however little has arrived.
const ACK_INTERVAL: Duration = Duration::from_millis(50);

pub(in crate::transport::links::substream) struct SocketReader {
    socket: TcpStream,
    records: Records,
    acks: Cipher,
    offset: u64,
    acked: u64,
    acked_at: Instant,
    permit: Permit,
}

impl SocketReader {
    pub(super) async fn connect(to: SocketAddr, keys: Keys, permit: Permit) -> io::Result<Self> {
        let mut reader = Self {
            socket: TcpStream::connect(to).await?,
            records: Records::new(keys.data, MAX_RECORD_BYTES),
            acks: keys.acks,
            offset: 0,
            acked: 0,
            acked_at: Instant::now(),
            permit,
        };
        reader.socket.set_nodelay(true)?;
        let first = reader.ack();
        reader.socket.write_all(&first).await?;
        Ok(reader)
    }

    pub(crate) fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let record = ready!(self.records.poll_next(&mut self.socket, cx))?;
        let (len, sockets) = (record.len() as u64, &self.permit.sockets);
        sockets.received.fetch_add(len, Ordering::Relaxed);
        self.offset += len;
        let is_due = self.offset - self.acked >= u64::from(sockets.window_bytes / 4);
        if is_due || self.acked_at.elapsed() >= ACK_INTERVAL {
            let ack = self.ack();
            // If this write fails or is cut short, the sender sees no more valid acknowledgements
            // and returns to QUIC. The record is still valid.
            let _ = self.socket.try_write(&ack);
        }
        Poll::Ready(Ok(record))
    }

    fn ack(&mut self) -> Vec<u8> {
        (self.acked, self.acked_at) = (self.offset, Instant::now());
        let (offset, window) = (self.offset, self.permit.sockets.window_bytes);
        Ack { offset, window }.seal(&mut self.acks)
    }
}
