//! `mosaik inspect`.

use crate::failure::Failure;

pub(crate) const HELP: &str = "";

#[derive(Debug, clap::Args)]
pub(crate) struct InspectArgs {}

pub(crate) async fn run(_: InspectArgs) -> Result<(), Failure> {
    Err(Failure::new("not implemented"))
}
