//! Adopting, rotating and losing credentials files.

use {
    super::{
        super::{
            Running,
            kinds::{Action, Kinds, Texts, fails},
            problem, ready,
        },
        Secured, comes_to,
    },
    crate::support::{start_node, succeeds, tickets::Clerks, until},
    core::time::Duration,
    futures::future::{join_all, try_join_all},
    mosaik::{
        Network,
        collections::Map,
        credentials::{Credentials, Holder, Root},
        keepers::{Cluster, Grant, Right, Role, Server},
        network::NetworkBuilder,
        topics::Topic,
    },
    std::fs,
    tokio::time::timeout,
};

/// Runs `work`, and fails if a server is unready meanwhile.
async fn while_ready<T>(servers: &[Running], work: impl Future<Output = T>) -> T {
    let mut work = Box::pin(work);
    loop {
        for server in servers {
            Server::check_ready(&server.node).unwrap();
        }
        if let Ok(done) = timeout(Duration::from_millis(50), &mut work).await {
            return done;
        }
    }
}

async fn reloaded(file: &Credentials, node: &Network) {
    until("the file is reloaded", || {
        let report = node.inspect();
        report.tickets.iter().any(|it| it.name.contains(&file.id()))
            && report
                .problems
                .iter()
                .all(|it| it.kind != "credentials not enforced")
    })
    .await;
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_replicas_share_a_file_while_all_keys_and_the_root_are_rotated() {
    let (mut secured, servers) = Secured::with_servers(3).await;
    secured.grant("billing", Right::Write, "count").await;
    let nodes = join_all((0..10).map(|_| secured.service("billing"))).await;
    let maps: Vec<_> = nodes
        .iter()
        .map(|node| Map::<u8, i64>::client(node, "count"))
        .collect();
    let write = || succeeds("writes", try_join_all(maps.iter().map(|it| it.add(0, 1))));
    write().await;
    let first = secured.read("billing");
    fails(
        "uses these credentials",
        secured
            .cluster()
            .revoke_credentials(&secured.read("server").id()),
    )
    .await;
    for step in [Root::begin_rotation, Root::finish_rotation] {
        step(&mut secured.root).unwrap();
        for (name, users) in [
            ("server", servers.iter().map(|it| &*it.node).collect()),
            ("billing", nodes.iter().collect()),
            ("admin", vec![secured.admin()]),
        ] {
            let old = secured.read(name);
            secured.issue(name);
            while_ready(&servers, async {
                for node in users {
                    reloaded(&secured.read(name), node).await;
                }
                if name != "billing" {
                    comes_to(None, async || {
                        secured.cluster().revoke_credentials(&old.id()).await
                    })
                    .await;
                }
                write().await;
            })
            .await;
        }
    }
    assert_eq!(maps[0].get(&0).await.unwrap(), Some(70));
    secured.write("billing", &first);
    problem(&nodes[0], "from another root").await;
    write().await;
    let stale = secured.service("billing").await;
    stale.discovery().dial(servers[0].node.local().addr()).await;
    fails(
        "from another root",
        Map::<u8, i64>::client(&stale, "count").online(),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_returns_with_an_outdated_file_names_it_and_advises_no_recovery() {
    let check = async |cause: &str| {
        let (mut secured, mut servers) = Secured::with_servers(3).await;
        let old = secured.read("server");
        secured.write("outdated", &old);
        servers.pop().unwrap().stop().await;
        let steps: &[fn(&mut Root) -> _] = if cause == "another root" {
            &[Root::begin_rotation, Root::finish_rotation]
        } else {
            &[|_| Ok(())]
        };
        for step in steps {
            step(&mut secured.root).unwrap();
            secured.issue("admin");
            secured.issue("server");
            reloaded(&secured.read("admin"), secured.admin()).await;
            for server in &servers {
                reloaded(&secured.read("server"), &server.node).await;
            }
        }
        comes_to(None, async || {
            secured.cluster().revoke_credentials(&old.id()).await
        })
        .await;
        let keeper = secured.site.keeper("s2", 3);
        let late = start_node(keeper.with_credentials_file(secured.file("outdated"))).await;
        late.discovery().dial(servers[0].node.local().addr()).await;
        until(cause, || {
            let problems = late.inspect().problems;
            problems
                .iter()
                .any(|it| it.detail.contains(cause) && it.remedy.contains("file"))
                && problems
                    .iter()
                    .any(|it| it.remedy.contains(cause) && it.remedy.contains("Do not recover"))
        })
        .await;
        for server in &servers {
            Server::check_ready(&server.node).unwrap();
        }
    };
    join_all(["another root", "have been revoked"].map(&check)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_are_told_whose_file_is_missing_or_has_expired() {
    let (secured, servers) = Secured::with_servers(1).await;
    let stranger = start_node(secured.site.builder().with_role(Role::Client)).await;
    let server = &servers[0].node;
    stranger.discovery().dial(server.local().addr()).await;
    let check = async |node: &Network, advice: &str| {
        let (limit, _replica) = (Duration::from_secs(2), Texts::reader(node, "map"));
        let (topic, cluster) = (
            Topic::<u8>::new(node, "topic").with_timeout(limit),
            Cluster::new(node).with_timeout(limit),
        );
        comes_to(Some(advice), async || topic.status().await).await;
        comes_to(Some(advice), async || cluster.list("map").await).await;
        until(advice, || {
            let problems = node.inspect().problems;
            problems.iter().any(|it| it.remedy.contains(advice))
        })
        .await;
    };
    check(&stranger, "Give it a valid credentials file").await;

    let brief = secured.root.issue(&Holder::Server, testkit::seconds(8));
    secured.write("server", &brief.unwrap());
    check(secured.admin(), "Give the servers a valid file").await;
    secured.issue("server");
    let map = Texts::client(secured.admin(), "map");
    comes_to(None, async || map.insert(0, String::new()).await).await;
}

async fn adopt(has_tickets: bool) {
    let secured = Secured::new(true).await;
    secured
        .admin()
        .discovery()
        .add_ticket(Clerks::ticket(b"clerk"));
    let ruled = |node: NetworkBuilder| {
        if has_tickets {
            node.with_ticket(Clerks::ticket(b"clerk"))
                .require_ticket(Clerks::only())
                .require_keeper_ticket(Clerks::only())
        } else {
            node
        }
    };
    let (keeper, names) = (
        |name| ruled(secured.site.keeper(name, 3)),
        ["s0", "s1", "s2"],
    );
    let mut servers = join_all(names.map(|name| Running::start(keeper(name), Server::new()))).await;
    let old = start_node(ruled(secured.site.builder().with_role(Role::Client))).await;
    let kinds =
        |node: &Network| Kinds::all(node).only(|it| ["map", "remote-queue", "topic"].contains(&it));
    let before = kinds(&old);
    before.write("kept").await;
    for name in names {
        fails(
            "start every server with --credentials",
            secured
                .cluster()
                .grant(&[Grant::new("billing", Right::Read, "x")]),
        )
        .await;
        servers.remove(0).stop().await;
        servers.push(
            Running::start(
                keeper(name).with_credentials_file(secured.file("server")),
                Server::new(),
            )
            .await,
        );
        before.write("kept").await;
    }
    for server in &servers {
        ready(&server.node).await;
    }
    while_ready(&servers, async {
        problem(&servers[0].node, "it has no credentials").await;
        fails(
            "no credentials",
            Cluster::new(&old).grant(&[Grant::new("billing", Right::Read, "x")]),
        )
        .await;
        secured.issue("billing");
        secured.write("billing", &secured.read("billing").with_report_only(true));
        let new = start_node(ruled(
            secured
                .site
                .builder()
                .with_credentials_file(secured.file("billing")),
        ))
        .await;
        let after = kinds(&new);
        after.write("kept").await;
        let advice: Vec<_> = servers
            .iter()
            .flat_map(|it| it.node.inspect().problems)
            .map(|it| it.remedy)
            .collect();
        for handle in &after.0 {
            assert!(
                advice
                    .concat()
                    .contains(&format!("mosaik grant billing --write {}", handle.name)),
                "{advice:?}"
            );
            for right in [Right::Read, Right::Write] {
                secured.grant("billing", right, handle.name).await;
            }
        }
        for (name, users) in [
            ("billing", vec![&new]),
            ("server", servers.iter().map(|it| &*it.node).collect()),
        ] {
            secured.write(name, &secured.read(name).with_report_only(false));
            for node in users {
                reloaded(&secured.read(name), node).await;
            }
            after.have(Some("kept")).await;
        }
        after.write("secured").await;
        before.refuse(Action::Read, "").await;
        assert_eq!(Texts::reader(&old, "map").get(&0).unwrap(), "kept");
    })
    .await;
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_installation_and_one_with_tickets_adopt_credentials_while_they_run() {
    join_all([false, true].map(adopt)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_are_read_as_people_save_them_or_refused_with_the_cause() {
    let secured = Secured::new(false).await;
    let (text, file) = (secured.read("admin").to_text(), secured.file("variant"));
    let start = async |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        secured
            .site
            .builder()
            .with_credentials_file(&file)
            .build()
            .await
    };
    let windows = format!("\u{feff}{}", text.replace('\n', " \r\n\r\n  "));
    for bytes in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
    ] {
        succeeds("a variant", start(&bytes)).await;
    }
    let brief = secured
        .root
        .issue(&Holder::Server, Duration::from_secs(1))
        .unwrap();
    until("the file expires", || brief.expires_at().elapsed().is_ok()).await;
    for (content, cause) in [
        (brief.to_text(), "expired at"),
        (secured.root.to_text(), "the root's secret"),
        (text[..text.len() - 9].to_owned(), "damaged"),
        (format!("{text}report-only false"), "takes no value"),
        (String::new(), "empty"),
        (text.replace('\n', " "), "line breaks"),
        ("{}".to_owned(), "no file of"),
        ("#".repeat(1 << 20), "larger than"),
    ] {
        fails(cause, start(content.as_bytes())).await;
    }
    fails(
        "issue --server",
        secured
            .site
            .keeper("s0", 1)
            .with_credentials_file(secured.file("admin"))
            .build(),
    )
    .await;
}

#[cfg(unix)]
// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_stay_closed_without_a_majority_or_their_file_and_a_restore_says_what_it_undoes() {
    use mosaik::network::control;
    let (secured, mut servers) = Secured::with_servers(2).await;
    let grant = [Grant::new("billing", Right::Write, "map")];
    secured.cluster().grant(&grant).await.unwrap();
    let node = secured.service("billing").await;
    succeeds(
        "a write",
        Texts::client(&node, "map").insert(0, "private".into()),
    )
    .await;
    control::back_up(&secured.file("s0"), &secured.file("backup"), || true)
        .await
        .unwrap();
    servers.pop().unwrap().stop().await;
    fails("needs --credentials", secured.site.keeper("s1", 2).build()).await;
    comes_to(Some("cannot confirm the grants"), async || {
        Topic::<u8>::new(&node, "map")
            .with_timeout(Duration::from_secs(2))
            .status()
            .await
    })
    .await;
    let copy = Texts::reader(&node, "map");
    problem(&node, "cannot confirm the grants").await;
    assert!(copy.is_empty());

    servers.push(secured.server("s1", 2).await);
    until("the replica catches up", || !copy.is_empty()).await;
    secured.cluster().revoke(&grant).await.unwrap();
    assert!(!secured.cluster().grants().await.unwrap().may_be_rolled_back);
    join_all(servers.into_iter().map(Running::stop)).await;
    control::restore(&secured.file("backup"), &secured.file("restored"), || true)
        .await
        .unwrap();
    control::order_recovery(&secured.file("restored")).unwrap();
    let server = secured.server("restored", 2).await;
    let own = mosaik::keepers::Cluster::new(&server.node);
    let listed = succeeds("the grants", own.grants()).await;
    assert!(listed.may_be_rolled_back && listed.grants == grant);
    fails(
        "may have lost the revocation",
        secured.cluster().confirm_grants(),
    )
    .await;
    own.confirm_grants().await.unwrap();
    assert!(!secured.cluster().grants().await.unwrap().may_be_rolled_back);
}
