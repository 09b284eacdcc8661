//! Without grants, the rule for keepers decides who may give an administrator's orders.

use {
    super::{Running, Site},
    crate::{
        machines::bank::NewBank,
        support::{start_node, succeeds, within},
    },
    core::{fmt::Display, time::Duration},
    mosaik::{
        Digest, Network, SecretKey,
        keepers::{Cluster, Role, Server},
        machines::{ClientOf, Member},
    },
};

const REFUSED: &str = "only a node that meets the rule for keepers";

fn error<T, E: Display>(outcome: Result<T, E>) -> Option<String> {
    outcome.err().map(|why| why.to_string())
}

/// Gives every order, and returns its error. The second value says whether the order could succeed.
async fn give_orders(node: &Network) -> Vec<(Option<String>, bool)> {
    let (cluster, bank) = (Cluster::new(node), ClientOf::<NewBank>::new(node, "bank"));
    succeeds("the level", cluster.feature_level()).await;
    succeeds("the types", bank.types()).await;
    vec![
        (error(cluster.upgrade().await), true),
        (error(cluster.pretend().await), false),
        (error(cluster.purge().await), true),
        (error(cluster.pause_repairs(Duration::ZERO).await), true),
        (error(cluster.require_tag("*", None).await), true),
        (error(cluster.add_server(Digest::zero()).await), false),
        (error(bank.activate(2).await), true),
        (error(bank.accept_loss().await), true),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_a_rule_for_keepers_only_nodes_that_meet_it_give_orders() {
    for has_rule in [true, false] {
        let site = Site::new().await;
        let [own, operator] = [(); 2].map(|()| SecretKey::generate());
        let mut builder = site.durable("a").with_role(Role::Server { copies: 1 });
        if has_rule {
            builder = builder.with_keeper_ids([own.public(), operator.public()]);
        }
        let server = Running::start(builder.with_secret_key(own), Server::new()).await;
        let member = Member::<NewBank>::new(&server.node, "bank").unwrap();
        succeeds("online", member.online()).await;

        let operator = site.builder().with_secret_key(operator);
        let operator = start_node(operator.with_role(Role::Client)).await;
        for (node, is_refused) in [(&site.client().await, has_rule), (&operator, false)] {
            let outcomes = within("the orders", Box::pin(give_orders(node))).await;
            for (index, (error, is_possible)) in outcomes.into_iter().enumerate() {
                assert_eq!(
                    (
                        error.as_ref().is_some_and(|why| why.contains(REFUSED)),
                        error.is_none()
                    ),
                    (is_refused, is_possible && !is_refused),
                    "order {index}: {error:?}"
                );
            }
        }
    }
}
