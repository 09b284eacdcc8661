//! `mosaik dashboard`.

use crate::failure::Failure;

pub(crate) const HELP: &str = "";

#[derive(Debug, clap::Args)]
pub(crate) struct DashboardArgs {}

pub(crate) async fn run(_: DashboardArgs) -> Result<(), Failure> {
    Err(Failure::new("not implemented"))
}
