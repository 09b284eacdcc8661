//! The commands that prepare a Byzantine market.

use {
    crate::{Failure, config},
    mosaik::PeerId,
    mosaik_bft::Charter,
    mosaik_toolkit::{
        network::{id_in, parse_peer_id},
        program::print_line,
    },
    std::path::PathBuf,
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
        #[arg(required = true, value_name = "ID", value_parser = parse_peer_id)]
        auctioneers: Vec<PeerId>,
    },
}

impl Founding {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Id { network, data_dir } => print_line(id_in(&data_dir, &network).await?),
            Self::Charter {
                config,
                auctioneers,
            } => {
                let market = config::read(&config)?;
                let name = market.name.as_ref().filter(|_| market.charter.is_some());
                let name =
                    name.ok_or("add `charter = \"charter.json\"` to the configuration first")?;
                print_line(Charter::new(name, auctioneers, market.signature())?)
            }
        }
    }
}
