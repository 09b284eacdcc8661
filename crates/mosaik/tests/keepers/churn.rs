//! Clients whose seeds are gone. The tool's tests replace real servers.

use {
    super::{Running, Site},
    crate::support::{isolated, succeeds, until},
    mosaik::{
        collections::Map,
        keepers::{Role, Server},
    },
    std::collections::BTreeSet,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_without_a_seed_return_to_a_server_that_their_catalogs_have_forgotten() {
    let site = Site::new().await;
    let server = Running::start(site.keeper("a", 1), Server::new()).await;
    // Neither client is ever alone.
    let clients = [site.client().await, site.client().await];
    let maps = clients
        .each_ref()
        .map(|client| Map::<u8, u8>::client(client, "stock"));
    for map in &maps {
        succeeds("online", map.online()).await;
    }
    succeeds("a write", maps[0].insert(1, 2)).await;

    let address = server.node.local().addr();
    let without_seed = isolated(*site.beacon.network_id())
        .with_addresses(address.ip_addrs().copied().collect::<BTreeSet<_>>())
        .with_data_dir(site.directory.file("a"))
        .with_role(Role::Keeper { of: 1 });
    site.beacon.close().await;
    server.stop().await;
    for client in &clients {
        until("the server is forgotten", || {
            client.discovery().catalog().get(&address.id).is_none()
        })
        .await;
    }
    let _server = Running::start(without_seed, Server::new()).await;
    for map in &maps {
        succeeds("the server is found again", map.online()).await;
        assert_eq!(succeeds("a read", map.get(&1)).await, Some(2));
    }
}
