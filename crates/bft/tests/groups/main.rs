//! Groups on real networks and disks. The simulation in `src` covers faulty validators.

mod bounds;
mod changes;
mod commands;
mod deploys;
mod joining;
#[path = "../../src/bin/mosaik-bft/ledger.rs"]
mod ledger;
mod processes;
mod released;
mod support;
mod tool;
mod type_names;
