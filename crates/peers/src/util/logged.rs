//! Lets bindings fail a call without a second entry in the log.

/// The payload of a handler's panic whose cause the handler has logged itself.
#[derive(Clone, Copy, Debug)]
pub struct AlreadyLogged;
