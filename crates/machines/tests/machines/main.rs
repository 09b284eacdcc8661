//! Tests the rules of machines: in the simulation, and in scripted histories over a plain log.

mod chain;
mod clients;
mod digests;
mod escrow;
mod folder;
mod formats;
mod group;
mod history;
mod migrations;
mod mistakes;
mod outputs;
mod panics;
mod plain;
mod planted;
mod restores;
mod seeded;
mod shapes;
mod shards;
mod stock;
mod tables;
mod till;
mod timers;
mod twins;
mod versions;
