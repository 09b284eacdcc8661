//! What both ends of a socket need: reading records, and the format of acknowledgements.

use {
    crate::transport::links::substream::record::{Cipher, Opened},
    bytes::{Buf, BufMut, Bytes, BytesMut},
    core::{
        pin::pin,
        task::{Context, Poll, ready},
    },
    std::io::{self, ErrorKind},
    tokio::{io::AsyncReadExt, net::TcpStream},
};

/// A read asks for this much beyond the current record. That fetches small records in one system
/// call, and leaves little to copy when the buffer grows for a large one.
const READ_AHEAD_BYTES: usize = 8 << 10;

/// The records that arrive on a socket.
pub(super) struct Records {
    cipher: Cipher,
    buffer: BytesMut,
    max_bytes: usize,
}

impl Records {
    pub(super) fn new(cipher: Cipher, max_bytes: usize) -> Self {
        Self {
            cipher,
            buffer: BytesMut::new(),
            max_bytes,
        }
    }

    pub(super) fn poll_next(
        &mut self,
        socket: &mut TcpStream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<Bytes>> {
        loop {
            let wanted = match self.cipher.open(&mut self.buffer, self.max_bytes) {
                Ok(Opened::Record(record)) => return Poll::Ready(Ok(record)),
                Ok(Opened::Missing(bytes)) => bytes + READ_AHEAD_BYTES,
                Err(_) => return Poll::Ready(Err(ErrorKind::InvalidData.into())),
            };
            if self.buffer.capacity() - self.buffer.len() < wanted - READ_AHEAD_BYTES / 2 {
                self.buffer.reserve(wanted);
            }
            let mut spare = (&mut self.buffer).limit(wanted);
            if ready!(pin!(socket.read_buf(&mut spare)).poll(cx))? == 0 {
                return Poll::Ready(Err(ErrorKind::UnexpectedEof.into()));
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Ack {
    /// The bytes that the receiver has read from the socket's records.
    pub(super) offset: u64,
    /// The bytes that the sender may send beyond the offset.
    pub(super) window: u32,
}

impl Ack {
    pub(super) const BYTES: usize = 12;

    pub(super) fn seal(self, cipher: &mut Cipher) -> Vec<u8> {
        let (offset, window) = (self.offset.to_be_bytes(), self.window.to_be_bytes());
        let mut record = Vec::with_capacity(32);
        cipher.seal([&offset[..], &window].into_iter(), &mut record);
        record
    }

    pub(super) fn decode(mut record: Bytes) -> io::Result<Self> {
        Ok(Self {
            offset: record.try_get_u64()?,
            window: record.try_get_u32()?,
        })
    }
}
