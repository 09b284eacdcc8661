//! The files that hold the items: their size, their repair, and their backups.

use {
    super::{
        super::{problem, ready},
        Running, Site, job, one_server, publish, read, until_status,
    },
    crate::support::{begins, ends, start_node, succeeds, until},
    core::{ops::Range, time::Duration},
    mosaik::{
        Bytes,
        futures::future::join_all,
        keepers::Server,
        topics::{Config, Error, Start, Topic, WhenFull},
    },
    std::{
        fs,
        path::{Path, PathBuf},
    },
};

/// Returns the files below `path` with their sizes, by name.
fn files(path: &Path) -> Vec<(PathBuf, u64)> {
    let Ok(entries) = fs::read_dir(path) else {
        return Vec::from_iter(path.metadata().map(|it| (path.to_owned(), it.len())));
    };
    let mut all: Vec<_> = entries.flat_map(|it| files(&it.unwrap().path())).collect();
    all.sort();
    all
}

fn blobs(numbers: Range<u8>) -> Vec<Bytes> {
    numbers
        .map(|number| vec![number; 100 << 10].into())
        .collect()
}

fn flip(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    bytes[50_000] ^= 1;
    fs::write(file, bytes).unwrap();
}

fn dropping_at(max_bytes: u64) -> Config {
    Config::default()
        .with_max_bytes(max_bytes)
        .when_full(WhenFull::DropOldest)
}

// Guarantees: L3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_use_stays_flat_over_fifty_cycles_of_retention_and_falls_while_idle() {
    const LIMIT: u64 = 8 << 20;
    let (site, _server, client) = one_server().await;
    let topic = Topic::with_config(&client, "blobs", dropping_at(LIMIT));
    let size = |path| {
        files(&site.directory.file(path))
            .iter()
            .map(|it| it.1)
            .sum::<u64>()
    };
    let mut sizes = Vec::new();
    for _ in 0..50 {
        publish(&topic, blobs(0..82)).await;
        until("old files are removed", || {
            size("a/topics") <= LIMIT + 1_024
        })
        .await;
        sizes.push(size("a") >> 20);
    }
    // The store's tables can double once more. A leak of the items would add 320 MiB.
    assert!(
        sizes[49] <= sizes[9] + 64,
        "MiB after each cycle: {sizes:?}"
    );
    topic
        .configure(Config::default().with_max_age(Duration::from_secs(2)))
        .await
        .unwrap();
    until("an idle topic is emptied", || size("a/topics") == 0).await;
}

// Guarantees: L4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keepers_repair_each_other_and_say_when_no_copy_is_left() {
    let site = Site::new().await;
    let start = |name| Running::start(site.keeper(name, 2), Server::new());
    let ((a, b), client) = (tokio::join!(start("a"), start("b")), site.client().await);
    let topic = Topic::with_config(&client, "blobs", Config::default().with_max_bytes(32 << 20));
    publish(&topic, blobs(0..250)).await;
    until_status(&topic, |it| it.incomplete.is_empty()).await;
    tokio::join!(a.stop(), b.stop());
    let [of_a, of_b] = ["a/topics", "b/topics"].map(|path| files(&site.directory.file(path)));
    fs::remove_file(&of_a[0].0).unwrap();
    fs::write(&of_b[1].0, "cut").unwrap();
    flip(&of_a[2].0);
    flip(&of_b[3].0);
    let (a, b) = tokio::join!(start("a"), start("b"));
    assert!(read(&topic, Start::First).await == blobs(0..250));
    until("unread damage is repaired too", || {
        (0..4).all(|at| fs::read(&of_a[at].0).ok() == fs::read(&of_b[at].0).ok())
    })
    .await;

    b.stop().await;
    fs::rename(&of_a[0].0, site.directory.file("saved")).unwrap();
    fs::remove_file(&of_b[0].0).unwrap();
    let b = start_node(site.keeper("b", 2)).await;
    let check = async {
        assert!(
            problem(&b, "from offset 0 to before 20").await.is_error
                && Server::check_ready(&b).is_err()
        );
        let error = topic.reader(Start::First).next().await.err();
        assert!(
            matches!(
                error,
                Some(Error::Damaged {
                    first: 0,
                    next: 20,
                    ..
                })
            ),
            "{error:?}"
        );
        assert!(read(&topic, Start::Offset(20)).await == blobs(20..250));
        fs::rename(site.directory.file("saved"), &of_a[0].0).unwrap();
        tokio::join!(ready(&a.node), ready(&b));
    };
    tokio::select! {
        () = check => {}
        Err(error) = Server::new().run(&b) => panic!("{error}"),
    }
}

// Guarantees: L4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_damage_is_repaired_in_each_of_many_small_topics() {
    // At one segment for each turn, the check would take longer than the test waits.
    const TOPICS: usize = 64;
    let site = Site::new().await;
    let start = |name| Running::start(site.keeper(name, 2), Server::new());
    let (_servers, client) = (tokio::join!(start("a"), start("b")), site.client().await);
    let created = (0..TOPICS).map(async |number| {
        let topic = Topic::<u64>::new(&client, &format!("topic-{number}"));
        publish(&topic, [7]).await;
        until_status(&topic, |status| status.incomplete.is_empty()).await;
    });
    join_all(created).await;
    let segments = || files(&site.directory.file("a/topics"));
    until("the items are in files", || {
        segments().iter().filter(|(_, len)| *len > 0).count() == TOPICS
    })
    .await;
    let damage = |(path, _): (PathBuf, u64)| {
        let intact = fs::read(&path).unwrap();
        fs::write(&path, vec![0; intact.len()]).unwrap();
        (path, intact)
    };
    let damaged: Vec<_> = segments().into_iter().map(damage).collect();
    until("every file is repaired", || {
        let mut all = damaged.iter();
        all.all(|(path, intact)| fs::read(path).is_ok_and(|found| found == *intact))
    })
    .await;
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_under_load_and_retention_has_every_item_of_its_cut() {
    use {mosaik::network::control, mosaik_storage::segments};
    let (site, server, client) = one_server().await;
    let open = |client| Topic::with_config(client, "blobs", dropping_at(12 << 20));
    let (topic, [data, backup, restored]) = (
        open(&client),
        ["a", "backup", "restored"].map(|it| site.directory.file(it)),
    );
    publish(&topic, blobs(0..150)).await;
    topic.reset_group("g", Start::Offset(149)).await.unwrap();
    // The test later damages a sealed file. Sealing follows in the background, and skips items that retention has removed.
    until("the complete files are sealed", || {
        let is_sealed =
            |bytes: Vec<u8>| bytes.ends_with(&segments::seal(segments::verify(&bytes).1));
        let all = files(&data.join("topics"));
        all.len() > 2
            && all
                .iter()
                .rev()
                .skip(1)
                .all(|it| fs::read(&it.0).is_ok_and(is_sealed))
    })
    .await;
    tokio::join!(
        control::back_up(&data, &backup, || true),
        publish(&topic, blobs(150..250))
    )
    .0
    .unwrap();
    server.stop().await;

    let sealed = files(&backup.join("topics")).remove(0).0;
    flip(&sealed);
    assert!(
        control::restore(&backup, &restored, || true)
            .await
            .unwrap_err()
            .to_string()
            .contains("checksum")
            && !restored.exists()
    );
    flip(&sealed);
    control::restore(&backup, &restored, || true).await.unwrap();
    control::order_recovery(&restored).unwrap();
    let _server = Running::start(site.keeper("restored", 1), Server::new()).await;
    let next = publish(&topic, blobs(0..9)).await[0];
    let status = topic.status().await.unwrap();
    assert!(next >= 150 && status.groups[0].offset == 149);
    assert!(
        read(&topic, Start::First).await
            == [blobs(status.first as u8..next as u8), blobs(0..9)].concat()
    );
}

// Guarantees: L1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_items_do_not_join_a_segment_that_is_known_to_be_lost() {
    let (site, server, client) = one_server().await;
    let (topic, segments) = (Topic::new(&client, "blobs"), || {
        files(&site.directory.file("a/topics"))
    });
    for (damage, at) in [flip, |file: &Path| fs::remove_file(file).unwrap()]
        .into_iter()
        .zip(0..)
    {
        let offset = publish(&topic, blobs(0..1)).await[0];
        let bytes = topic.status().await.unwrap().bytes;
        until("the items are written", || {
            segments().iter().map(|it| it.1).sum::<u64>() >= bytes
        })
        .await;
        let (file, _) = segments().remove(at);
        let backup = fs::read(&file).unwrap();
        damage(&file);
        problem(&server.node, &format!("to before {}", offset + 1)).await;
        publish(&topic, blobs(1..2)).await;
        assert!(read(&topic, Start::Offset(offset + 1)).await == blobs(1..2));
        fs::write(file, backup).unwrap();
        ready(&server.node).await;
        assert!(read(&topic, Start::Offset(offset)).await == blobs(0..2));
    }
}

// Guarantees: L4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_topics_files_are_never_served_and_empty_topics_do_not_delay_the_check() {
    let (site, server, client) = one_server().await;
    let open =
        |name: &str| Topic::with_config(&client, name, Config::default().with_max_bytes(4 << 20));
    let (ours, all) = (open("ours"), || files(&site.directory.file("a/topics")));
    let written = |count: u64| {
        until("the items are written", move || {
            all().iter().map(|it| it.1).sum::<u64>() >= count * (100 << 10)
        })
    };
    publish(&ours, blobs(0..3)).await;
    written(3).await;
    let own: Vec<_> = all().into_iter().map(|it| it.0).collect();
    publish(&open("theirs"), blobs(3..6)).await;
    written(6).await;
    let foreign = all()
        .into_iter()
        .map(|it| it.0)
        .filter(|it| !own.contains(it));
    // The first segment is sealed, and the second is open. Both have been read before.
    for ((own, foreign), offset) in own.iter().zip(foreign).zip([1, 2]) {
        assert!(read(&ours, Start::First).await == blobs(0..3));
        let intact = fs::read(own).unwrap();
        fs::copy(foreign, own).unwrap();
        let start = Start::Offset(offset);
        let (mut reader, mut worker) = (
            ours.reader(start),
            ours.worker(&offset.to_string()).start(start),
        );
        assert!(matches!(
            tokio::join!(reader.next(), worker.next()),
            (Err(Error::Damaged { .. }), Err(Error::Damaged { .. }))
        ));
        fs::write(own, intact).unwrap();
        ready(&server.node).await;
    }
    // With a turn each, these would delay one of the two segments beyond the timeout.
    for number in 0..48 {
        succeeds(
            "a topic",
            open(&number.to_string()).configure(Config::default()),
        )
        .await;
    }
    flip(&own[1]);
    problem(&server.node, "from offset 2").await;
    flip(&own[0]);
    problem(&server.node, "from offset 0 to before 2, nor of 1 more").await;
}

// Guarantees: L4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_items_that_all_keepers_lack_are_given_up_and_become_a_gap() {
    let site = Site::new().await;
    let (mut servers, client) = (super::super::three(&site).await, site.client().await);
    let topic =
        Topic::<Bytes>::with_config(&client, "blobs", Config::default().with_max_bytes(4 << 20));
    let publisher = topic.publisher();
    let send = |number: u8| {
        succeeds(
            "an item",
            publisher
                .publish(blobs(number..number + 1).remove(0))
                .id([number])
                .send(),
        )
    };
    for number in 0..6 {
        send(number).await;
    }
    servers.pop().unwrap().stop().await;
    let refusal = topic.accept_loss().await.unwrap_err().to_string();
    assert!(refusal.contains("may have the items"), "{refusal}");
    servers.push(Running::start(site.keeper("c", 3), Server::new()).await);
    // A restarted keeper writes its files again from the log, which would undo the damage. It writes
    // in order, so the file of these items shows that it has finished.
    for number in 6..8 {
        send(number).await;
    }
    let segments = || ["a", "b", "c"].map(|name| files(&site.directory.file(name).join("topics")));
    until("all have the items", || {
        segments().iter().all(|it| it.len() == 4)
    })
    .await;
    let [a, b, c] = segments();
    for (file, _) in [&a[1], &b[1], &c[1], &a[2], &b[2]] {
        flip(file);
    }
    begins(&servers[0].node, "missing items").await;
    until("a leader reports it", || {
        servers
            .iter()
            .flat_map(|it| it.node.inspect().problems)
            .any(|it| it.kind == "incomplete copy")
    })
    .await;
    assert_eq!(
        topic.accept_loss().await.unwrap(),
        [Range { start: 2, end: 4 }]
    );
    assert_eq!(
        [send(1).await, send(2).await],
        [1, 8],
        "a lost item can be published again"
    );

    let (mut reader, mut worker) = (
        topic.reader(Start::First),
        topic.worker("g").with_prefetch(2),
    );
    for offset in [0, 1, 4, 5, 6, 7, 8] {
        if offset == 4 {
            for error in [reader.next().await.err(), worker.next().await.err()] {
                assert!(
                    matches!(
                        error,
                        Some(Error::Gap {
                            missed: 2,
                            first: 4,
                            ..
                        })
                    ),
                    "{error:?}"
                );
            }
        }
        assert_eq!(
            succeeds("an item", reader.next()).await.unwrap().offset(),
            offset
        );
        let job = job(&mut worker).await;
        assert_eq!(job.offset(), offset);
        job.done().await.unwrap();
    }
    for server in &servers {
        ready(&server.node).await;
        ends(&server.node, "incomplete copy").await;
    }
}
