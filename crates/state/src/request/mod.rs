//! The rules of a request from a client to the servers, for every kind of object (ADR 62).
//!
//! The [`Client`] decides when to send a request, and whether to send it again. A server passes the request through
//! [`admit`]. Both report failures as a [`Refusal`]. Nothing here does I/O, so the simulator runs the same code as a node.

mod admission;
mod client;
mod refusal;
mod session;

pub use {
    admission::{Class, Request, admit},
    client::{Client, Input, Repeat, Step, Timeouts},
    refusal::{Kind, NoObject, ObjectError, Refusal},
    session::Session,
};
