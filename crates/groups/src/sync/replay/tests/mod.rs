//! Tests log replay over an in-memory network with virtual time.

mod catching_up;
mod states;
mod world;
