//! `mosaik top`.

use crate::failure::Failure;

pub(crate) const HELP: &str = "";

#[derive(Debug, clap::Args)]
pub(crate) struct TopArgs {}

pub(crate) async fn run(_: TopArgs) -> Result<(), Failure> {
    Err(Failure::new("not implemented"))
}
