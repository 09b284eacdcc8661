//! `mosaik dashboard`: a web page that shows the [`Overview`](crate::inspection::Overview).
//!
//! `server` serves the files in `page` and the latest overview, which the page fetches once a
//! second. `access` decides which requests to answer.

mod access;
mod server;

pub(crate) use server::Server;

use {
    super::gateway::parse_address,
    crate::{failure::Failure, inspection::SourceArgs, session::interrupted},
    clap::Args,
    std::net::SocketAddr,
};

pub(crate) const HELP: &str = "\
Prints a URL to open in a browser. The page shows problems first, then the topology, streams,
functions and groups. It refreshes every second and cannot change anything.

The URL contains a random token, which keeps other users of this machine out and changes at every
start. The dashboard listens only on loopback. To open it from another machine, forward its port:

  ssh -N -L 7667:127.0.0.1:7667 HOST

Examples:
  mosaik dashboard              all your nodes on this machine
  mosaik dashboard -n weather   only those of one network
  mosaik demo --dashboard       try it without a program of your own";

#[derive(Debug, Args)]
pub(crate) struct DashboardArgs {
    /// Listen on this loopback address [default: 127.0.0.1:7667, or a free port if that is taken]
    #[arg(long, value_name = "[ADDRESS:]PORT", value_parser = parse_loopback)]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    source: SourceArgs,
}

pub(crate) async fn run(args: DashboardArgs) -> Result<(), Failure> {
    let server = Server::bind(args.listen).await?;
    let mut watcher = args.source.watch().await?;
    let outcome = tokio::select! {
        Err(failure) = async {
            crate::io::output::announce(server.invite()?);
            server.serve(&mut watcher).await
        } => Err(failure),
        () = interrupted() => Ok(()),
    };
    watcher.close().await;
    outcome
}

fn parse_loopback(text: &str) -> Result<SocketAddr, String> {
    let Ok(address) = parse_address(text) else {
        return Err("expected a port, or a loopback address such as 127.0.0.1:7667".to_owned());
    };
    if address.ip().is_loopback() {
        return Ok(address);
    }
    let port = match address.port() {
        0 => server::DEFAULT_PORT,
        port => port,
    };
    Err(format!(
        "the dashboard listens only on loopback, because its traffic is not encrypted. To open it \
         from another machine, use `--listen {port}` here and an SSH tunnel there: \
         ssh -N -L {port}:127.0.0.1:{port} HOST"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_addresses_are_accepted() {
        for (text, address) in [
            (" 8080 ", "127.0.0.1:8080"),
            ("LocalHost:0", "127.0.0.1:0"),
            ("127.0.0.2:80", "127.0.0.2:80"),
            ("[::1]:80", "[::1]:80"),
        ] {
            assert_eq!(parse_loopback(text).expect(text).to_string(), address);
        }
        for (text, advice) in [
            ("0.0.0.0:80", "ssh -N -L 80:127.0.0.1:80"),
            ("[::]:0", "ssh -N -L 7667:127.0.0.1:7667"),
            ("192.0.2.1:80", "SSH tunnel"),
            ("127.0.0.1", "expected a port"),
            ("65536", "expected a port"),
        ] {
            assert!(parse_loopback(text).expect_err(text).contains(advice));
        }
    }
}
