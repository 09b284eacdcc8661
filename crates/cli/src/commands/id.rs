//! `mosaik id`.

use crate::failure::Failure;

pub(crate) const HELP: &str = "";

#[derive(Debug, clap::Args)]
pub(crate) struct IdArgs {}

pub(crate) async fn run(_: IdArgs) -> Result<(), Failure> {
    Err(Failure::new("not implemented"))
}
