//! The commands that prepare a Byzantine market.

use {
    crate::{Failure, config},
    mosaik::{Network, PeerId, network::Preset},
    mosaik_bft::Charter,
    std::{io::Write, path::PathBuf},
};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Founding {
    /// Print the id of the node with this data directory, and create the directory if necessary
    Id {
        /// The network's name
        network: String,
        /// The node's data directory
        #[arg(long, value_name = "DIRECTORY")]
        data_dir: PathBuf,
    },
    /// Print the charter of a market whose auctioneers need not trust each other
    Charter {
        /// The market's configuration file
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// The ids of the 4 to 16 auctioneers
        #[arg(required = true, value_name = "ID", value_parser = mosaik_toolkit::network::parse_peer_id)]
        auctioneers: Vec<PeerId>,
    },
}

impl Founding {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let line = match self {
            Self::Id { network, data_dir } => {
                let builder = Network::builder(network.as_str()).with_preset(Preset::Isolated);
                let network = Box::pin(builder.with_data_dir(data_dir).build()).await?;
                let id = network.local().id();
                network.close().await;
                id.to_string()
            }
            Self::Charter {
                config,
                auctioneers,
            } => {
                let market = config::read(&config)?;
                let name = market.name.as_ref().filter(|_| market.charter.is_some());
                let name =
                    name.ok_or("add `charter = \"charter.json\"` to the configuration first")?;
                Charter::new(name, auctioneers, market.signature())?.to_string()
            }
        };
        Ok(writeln!(std::io::stdout(), "{line}")?)
    }
}
