//! Rights, ticket rules and limits when other servers hold the objects.

use {
    super::{
        super::{
            Running,
            kinds::{Texts, fails},
            steering::planned,
        },
        LACKS, Secured, comes_to,
    },
    crate::support::{succeeds, tickets::Clerks},
    futures::future::join_all,
    mosaik::{
        keepers::{Cluster, ObjectState, PlanState, Right, Role, Selection, Server},
        topics::{self, Config, Topic},
    },
};

const NAMES: [&str; 6] = ["0", "1", "2", "3", "4", "5"];

// Guarantees: R5, R10
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rights_rules_and_limits_hold_whichever_server_has_the_object() {
    let secured = Secured::new(false).await;
    let start = |name| {
        let builder = secured
            .site
            .durable(name)
            .with_role(Role::Server { copies: 1 });
        let builder = builder.with_credentials_file(secured.file("server"));
        Running::start(builder, Server::new().with_validator(Clerks::only()))
    };
    let _first = start("a").await;
    for (service, objects) in [("clerk", "*"), ("tenant", "t/*"), ("tenant", "guarded*")] {
        secured.grant(service, Right::Manage, objects).await;
    }
    let (clerk, tenant) = (
        secured.service("clerk").await,
        secured.service("tenant").await,
    );
    clerk.discovery().add_ticket(Clerks::ticket(b"clerk"));
    let (value, rules) = (
        "x".repeat(32 << 10),
        Config::default().require_ticket(Clerks::only()),
    );
    for name in NAMES {
        let topic = Topic::<String>::with_config(&clerk, &format!("guarded{name}"), rules.clone());
        comes_to(None, async || {
            topic.publisher().publish(value.clone()).await
        })
        .await;
        for prefix in ["t/", "private"] {
            let map = Texts::client(&clerk, format!("{prefix}{name}").as_str());
            succeeds("a write", map.insert(0, value.clone())).await;
        }
    }
    let _others = join_all(["b", "c"].map(start)).await;
    planned(&secured.cluster(), "the objects have spread", |plan| {
        plan.state == PlanState::Steady
            && plan
                .servers
                .iter()
                .filter(|server| server.bytes > Some(0))
                .count()
                == 3
    })
    .await;

    let (cluster, file) = (Cluster::new(&tenant), secured.file("export"));
    let listing = succeeds("a listing", cluster.list(Selection::all())).await;
    assert_eq!(
        (listing.objects.len(), listing.hidden),
        (NAMES.len(), NAMES.len() as u64)
    );
    assert!(
        listing
            .objects
            .iter()
            .all(|object| object.state == ObjectState::InUse)
    );
    assert_eq!(succeeds("no topics", topics::list(&tenant)).await, []);
    assert_eq!(
        succeeds("the topics", topics::list(&clerk)).await.len(),
        NAMES.len()
    );
    let all = succeeds("a listing", Cluster::new(&clerk).list(Selection::all())).await;
    for object in all
        .objects
        .iter()
        .filter(|object| !object.name.starts_with("t/"))
    {
        let cause = if object.kind == "topic" {
            "ticket"
        } else {
            LACKS
        };
        fails(cause, cluster.drop_listed(core::slice::from_ref(object))).await;
        assert!(
            cluster.export(&*object.name, &file).await.is_err(),
            "{object}"
        );
    }
    succeeds(
        "an export",
        Cluster::new(&clerk).export(Selection::all(), &file),
    )
    .await;

    // No server holds this much of the prefix by itself.
    let limit = (NAMES.len() * value.len() - 1) as u64;
    succeeds("a limit", secured.cluster().limit("t/*", None, Some(limit))).await;
    for name in NAMES {
        let map = Texts::client(&tenant, format!("t/{name}").as_str());
        comes_to(Some("mosaik limit"), async || {
            map.insert(1, String::new()).await
        })
        .await;
    }
    succeeds("a drop", cluster.drop("t/0")).await;
    for name in &NAMES[1..] {
        let map = Texts::client(&tenant, format!("t/{name}").as_str());
        comes_to(None, async || map.insert(1, String::new()).await).await;
    }
}
