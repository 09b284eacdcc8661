//! Groups of real processes that are killed, paused, restarted, wiped and partitioned under load.
//!
//! Clients record every operation. In the end, all members must have the same state, and the
//! history must be linearizable. Disk I/O errors are tested in `mosaik-storage`.

mod apart;
mod copies;
mod faults;
mod history;
mod machine;
mod member;
mod process;
mod random;
mod shapes;
