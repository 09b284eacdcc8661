//! Sockets: TCP connections that carry one direction of a busy sub-stream between nearby peers.
//!
//! The sender listens on a new port and offers it in a directive. The receiver connects to that port
//! at the address of the link's path. The port closes as soon as the receiver has proven itself with
//! its first acknowledgement, or after a second. Both directions carry encrypted
//! [`record`](super::record)s:
//!
//! ```text
//! to the receiver   the sub-stream's bytes
//! to the sender     bytes read so far u64 BE │ window u32 BE
//! ```
//!
//! The sender keeps what the receiver has not acknowledged. When the socket fails, or acknowledgements
//! stop, the sender closes it and repeats those bytes over QUIC. It need not know why they stopped: an
//! idle sub-stream, a stalled reader and a firewall that drops packets all end this way.

mod offer;
mod quota;
mod reader;
mod wire;
mod writer;

pub(super) use {
    offer::{Offers, accept_offer},
    quota::Sockets,
    reader::SocketReader,
    writer::SocketWriter,
};
