//! Tests of the stores that start no process.
//!
//! Tests that do are separate binaries, because a starting child briefly inherits the file locks
//! of every store that is open in its parent.

mod common;

mod integration {
    mod conformance;
    mod faults;
    mod observed;
    mod power_cut;
    mod unsynced;
}
