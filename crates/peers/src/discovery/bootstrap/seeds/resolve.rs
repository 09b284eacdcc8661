//! Resolves a seed's name to the addresses that this node has a route to.

use {
    crate::discovery::driver::random_below,
    std::{
        collections::BTreeMap,
        io,
        net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket},
        thread,
    },
    tokio::sync::oneshot,
};

/// The most addresses per lookup. If a name has more, this many are chosen at random.
const MAX_ADDRESSES: usize = 64;

/// Returns at least one address of `host`, each with the `bound` address from which to reach it.
pub(super) async fn routes(
    host: &str,
    bound: &[SocketAddr],
) -> Result<BTreeMap<SocketAddr, IpAddr>, String> {
    let mut found = lookup(host)
        .await
        .map_err(|error| format!("cannot resolve {host}: {error}"))?;
    let mut routes = BTreeMap::new();
    while !found.is_empty() && routes.len() < MAX_ADDRESSES {
        let to = found.swap_remove(random_below(found.len()));
        // Connecting a UDP socket sends nothing.
        let has_route = |from: &IpAddr| {
            from.is_ipv4() == to.is_ipv4()
                && UdpSocket::bind((*from, 0))
                    .and_then(|socket| socket.connect(to))
                    .is_ok()
        };
        routes.extend(
            bound
                .iter()
                .map(SocketAddr::ip)
                .find(has_route)
                .map(|from| (to, from)),
        );
    }
    if !routes.is_empty() {
        Ok(routes)
    } else if bound.iter().all(|address| address.ip().is_loopback()) {
        Err(format!(
            "cannot reach {host}, because this node listens only on loopback; use the preset `lan`"
        ))
    } else {
        Err(format!("this node has no route to any address of {host}"))
    }
}

/// Asks the system's resolver, which knows the hosts file and the search domains. This uses its own
/// thread, because a blocking task would keep the runtime from shutting down while a name server is
/// silent.
async fn lookup(host: &str) -> io::Result<Vec<SocketAddr>> {
    let (host, (done, found)) = (host.to_owned(), oneshot::channel());
    thread::Builder::new()
        .name("mosaik-resolver".into())
        .spawn(move || {
            // The node may have closed meanwhile.
            let _ = done.send(host.to_socket_addrs().map(Iterator::collect));
        })?;
    found.await.map_err(io::Error::other)?
}
