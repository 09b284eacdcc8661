//! Compiles and runs examples from the documentation.

use crate::support::{network_id, node, within};

#[path = "../../src/groups/example.rs"]
mod stock;

#[tokio::test]
async fn the_documented_state_machine_works() {
    let network = node(network_id()).await;
    let left = within("an answer", stock::keep_stock(&network)).await;
    assert_eq!(left.expect("what it does succeeds"), 7);
    network.close().await;
}
