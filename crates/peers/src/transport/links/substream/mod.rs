//! The two halves of a sub-stream, and the routes that its bytes take (ADR 20).
//!
//! [`SendStream`] and [`RecvStream`] behave like the halves of a QUIC stream and report the same
//! errors, so the protocols above them do not know about routes. The sender of each direction chooses:
//!
//! - **Inline**, on the sub-stream's own QUIC stream. Every sub-stream starts this way.
//! - **In [`segment`]s**, each a QUIC stream of its own, for bulk data on a long path. One QUIC
//!   stream's window is too small to fill such a path.
//! - **On a [`socket`]**, an encrypted TCP connection, when the sub-stream is busy and the peer is
//!   near. That takes much less processor time than QUIC.
//!
//! The sub-stream's own QUIC stream carries a [`directive`] for each change of route, and always
//! carries its end, its reset and the receiver's stop.

mod chunks;
mod directive;
mod load;
mod receiver;
mod record;
mod recv;
mod routes;
mod schedule;
mod segment;
mod send;
mod sender;
mod socket;
#[cfg(test)]
mod tests;

#[cfg(fuzzing)]
pub use directive::decode_all as decode_directives;
pub(super) use routes::Routes;
pub use {recv::RecvStream, send::SendStream};
