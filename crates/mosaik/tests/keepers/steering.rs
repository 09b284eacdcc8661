//! A program changes the servers through `Cluster`.

use {
    super::{Running, Site},
    crate::support::{start_node, succeeds, within},
    core::time::Duration,
    mosaik::{
        Digest,
        keepers::{Cluster, Error, Plan, PlanState, Role, Server},
    },
};

pub(super) async fn planned(cluster: &Cluster, what: &str, holds: impl Fn(&Plan) -> bool) {
    within(what, async {
        let mut last = None;
        while let Some(plan) = Some(cluster.plan().await.unwrap()).filter(|plan| !holds(plan)) {
            if last.replace(plan.summary.clone()).as_ref() != Some(&plan.summary) {
                eprintln!("waiting until {what}: {}", plan.summary);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

async fn settles_on(cluster: &Cluster, servers: &[Digest]) {
    planned(cluster, "exactly these servers are needed", |plan| {
        plan.state == PlanState::Steady
            && plan.servers.iter().all(|server| {
                server.is_listed == servers.contains(&server.id)
                    && server.may_stop != server.is_listed
            })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_pauses_retires_replaces_and_adds_servers() {
    let site = Site::new().await;
    let start = async |name| {
        let builder = site.durable(name).with_role(Role::Server { copies: 1 });
        Running::start(builder.allow_any_server(), Server::new()).await
    };
    let servers = [start("a").await, start("b").await];
    let [first, second] = servers
        .each_ref()
        .map(|server| server.node.inspect().node.id);
    let client = site.client().await;
    let cluster = &Cluster::new(&client);
    let refused = cluster.add_server(first).await;
    assert!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");

    succeeds("a pause", cluster.pause_repairs(Duration::MAX)).await;
    succeeds("a retirement", cluster.retire_server(first)).await;
    let plan = succeeds("the plan", cluster.plan()).await;
    assert_eq!(plan.state, PlanState::Paused);
    let mut entries = plan.servers.iter();
    assert!(entries.any(|server| server.is_retired && server.is_listed));
    succeeds("the pause ends", cluster.pause_repairs(Duration::ZERO)).await;
    settles_on(cluster, &[second]).await;
    succeeds("a replacement", cluster.replace_server(second, first)).await;
    let mut entries = succeeds("the plan", cluster.plan())
        .await
        .servers
        .into_iter();
    assert!(entries.any(|server| server.id == first && !server.may_stop));
    settles_on(cluster, &[first]).await;

    let larger = site.durable("c").with_role(Role::Server { copies: 2 });
    let larger = start_node(larger.allow_any_server()).await;
    let third = larger.inspect().node.id;
    planned(cluster, "the spare is known", |plan| {
        plan.servers
            .iter()
            .any(|server| server.id == third && server.copied > 0)
    })
    .await;
    for refused in [
        cluster.add_server(third).await,
        cluster.replace_server(first, third).await,
    ] {
        assert!(
            matches!(&refused, Err(Error::Invalid(why)) if why.contains("runs no `Server`")),
            "{refused:?}"
        );
    }
    tokio::select! {
        biased;
        failure = Server::new().run(&larger) => panic!("{failure:?}"),
        () = async {
            succeeds("an addition", cluster.add_server(third)).await;
            settles_on(cluster, &[first, third]).await;
        } => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_a_rule_for_keepers_no_other_node_changes_the_servers() {
    let site = Site::new().await;
    let key = mosaik::SecretKey::generate();
    let builder = site
        .durable("a")
        .with_role(Role::Server { copies: 1 })
        .with_keeper_ids([key.public()]);
    let server = Running::start(builder.with_secret_key(key), Server::new()).await;
    let id = server.node.inspect().node.id;
    let client = site.client().await;
    let cluster = Cluster::new(&client);
    for refused in [
        cluster.pause_repairs(Duration::MAX).await,
        cluster.retire_server(id).await,
        cluster.add_server(id).await,
        cluster.require_tag("*", Some("ssd")).await,
        cluster.replace_server(id, id).await,
    ] {
        assert!(matches!(refused, Err(Error::NotAllowed(_))), "{refused:?}");
    }
    succeeds(
        "a pause",
        Cluster::new(&server.node).pause_repairs(Duration::MAX),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keepers_report_no_plan_and_refuse_to_retire_the_last_one() {
    let site = Site::new().await;
    let server = Running::start(site.keeper("a", 1), Server::new()).await;
    let (report, cluster) = (server.node.inspect(), Cluster::new(&server.node));
    assert_eq!(report.plan, None);
    assert_eq!(
        succeeds("the plan", cluster.plan()).await.state,
        PlanState::Manual
    );
    let refused = cluster.retire_server(report.node.id).await;
    assert!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");
}
