//! Everyday situations with one to three processes.
//!
//! Each kind of case runs both on one machine and on a simulated LAN. On a LAN, a crash looks like a
//! partition, so the group may stall. It must then report the reason and suggest a command that
//! recovers it without losing data.

use {
    super::{
        client::{Client, Exit},
        program::{CLAIM_LEASE, Content, Kind, Request},
        runner::{run_all, setting},
        world::{
            ADVICE, DESK, Layout, STORE, World, counts, has_said, holds_within, is_ready, promised,
            until,
        },
    },
    std::time::Instant,
    testkit::{Process, all_variations, seconds},
};

type Case = (&'static str, fn(&World));

macro_rules! cases {
    ($($case:ident($($argument:expr),*)),* $(,)?) => {
        &[$((stringify!($case($($argument),*)), |world| $case(world, $($argument),*))),*]
    };
}

/// The cases that always run in both layouts, slowest first.
const CASES: &[Case] = cases![
    old_keepers_return_after_a_restore(),
    a_lock_is_taken_over_from_a_dead_holder(),
    a_server_reads_what_the_last_script_wrote(Exit::Return),
    three_durable_keepers_scale_down_to_one(),
    a_durable_keeper_is_replaced("KILL"),
    the_survivor_of_three_keepers_is_continued(),
    a_third_keeper_gets_the_content(0, "KILL"),
    a_job_is_taken_over_from_a_dead_worker(),
    a_durable_service_outlives_a_script(Exit::Kill),
    a_merge_keeps_transactions_and_reports_conflicts(),
    a_merge_does_not_bring_finished_jobs_back(),
    readers_are_told_that_the_keepers_are_gone("KILL"),
    a_watcher_keeps_the_content_while_the_keeper_restarts("KILL"),
    a_watcher_does_not_undo_a_restore(),
    a_writer_without_a_ticket_is_not_allowed(),
    a_dropped_lock_goes_to_the_other_durable_node(),
    a_new_keeper_waits_for_a_suspended_copy("keep"),
    a_map_is_writable_once_its_durable_leader_has_left(),
];

/// Variations of those cases, and a case of a single process. They run on a LAN only in long runs.
const VARIATIONS: &[Case] = cases![
    a_server_reads_what_the_last_script_wrote(Exit::Close),
    a_durable_service_outlives_a_script(Exit::Return),
    readers_are_told_that_the_keepers_are_gone("TERM"),
    a_watcher_keeps_the_content_while_the_keeper_restarts("TERM"),
    a_third_keeper_gets_the_content(1, "KILL"),
    a_third_keeper_gets_the_content(1, "HUP"),
    a_durable_keeper_is_replaced("TERM"),
    a_new_keeper_waits_for_a_suspended_copy("watch"),
    adding_min_keepers_warns_about_the_stored_map(),
];

// Guarantees: H1 to H4
#[test]
fn small_groups_keep_one_history_on_one_machine() {
    run_cases(Layout::OneMachine);
}

// Guarantees: H1 to H4
#[test]
fn small_groups_keep_one_history_or_say_why_they_wait_across_machines() {
    run_cases(Layout::Lan);
}

fn run_cases(layout: Layout) {
    let filter: String = setting("CASE").unwrap_or_default();
    let is_sample = matches!(layout, Layout::Lan) && filter.is_empty() && !all_variations();
    let variations = if is_sample { &[] } else { VARIATIONS };
    let runs = (0..setting("RUNS").unwrap_or(1)).flat_map(|_| CASES.iter().chain(variations));
    let runs = runs.filter(|(name, _)| name.contains(&filter));
    run_all(
        runs.map(|&(name, case)| (name.to_owned(), layout, case))
            .collect(),
    );
}

fn insert(key: &str, value: u64) -> Request {
    Request::Insert(key.to_owned(), value)
}

fn content(entries: &[(&str, u64)]) -> Content {
    entries
        .iter()
        .map(|&(key, value)| (key.to_owned(), value))
        .collect()
}

/// Waits until replaying the output of `mosaik map watch` yields `entries`.
#[track_caller]
fn wait_shows(watcher: &Process, entries: &[(&str, u64)]) {
    let shown = watcher.wait_written(|lines| {
        let mut shown = Content::new();
        for line in lines {
            match line.split('\t').collect::<Vec<_>>()[..] {
                ["set", key, value] => shown.extend(content(&[(key, value.parse().ok()?)])),
                ["rm", key] => shown.retain(|other, _| other != key),
                ["clear"] => shown.clear(),
                _ => return None,
            }
        }
        (shown == content(entries)).then_some(())
    });
    assert!(
        shown.is_some(),
        "expected {entries:?} from {:?}",
        watcher.lines()
    );
}

/// Checks that the map still holds `k = 1`, and that it accepts and keeps `k = 2`.
#[track_caller]
fn assert_continued(world: &World, options: &[&str]) {
    assert_eq!(world.shell("ls", options), ["k\t1"]);
    world.shell("set", &[&["k", "2"], options].concat());
    assert_eq!(world.shell("ls", options), ["k\t2"]);
}

/// Waits until `works` returns true. If the group stays stalled, `survivor` must suggest
/// `mosaik group recover`, and this function then runs that command on `machine`.
#[track_caller]
fn works_or_advises(world: &World, machine: usize, survivor: &Process, works: impl Fn() -> bool) {
    let started = Instant::now();
    let is_told = holds_within(promised(10.0), || works() || has_said(survivor, ADVICE));
    assert!(is_told, "the group neither works nor says why");
    world.remark(format_args!(
        "worked or said why after {:.1?}",
        started.elapsed()
    ));
    if !holds_within(seconds(5), &works) {
        world.recover(machine);
    }
    until("the group works", works);
}

/// Waits until `works` returns true. On a simulated LAN, runs `mosaik group recover` if
/// needed. On a single machine, the group must recover by itself.
#[track_caller]
fn continues(world: &World, machine: usize, survivor: &Process, works: impl Fn() -> bool) {
    if world.is_lan() {
        works_or_advises(world, machine, survivor, works);
    } else {
        until("the group continues by itself", works);
    }
}

fn a_watcher_keeps_the_content_while_the_keeper_restarts(world: &World, signal: &str) {
    let keeper = world.keeper(0, &[]);
    world.shell("set", &["k", "1"]);
    let watcher = world.map(1, "watch", &[]);
    wait_shows(&watcher, &[("k", 1)]);
    world.end(keeper, signal);
    let _keeper = world.keeper(0, &[]);
    assert_continued(world, &[]);
    // Wait for the watcher to see the write. After that, no pending merge can undo the write.
    wait_shows(&watcher, &[("k", 2)]);
    assert_eq!(world.shell("get", &["k"]), ["2"]);
}

/// The only copy is in a suspended process, which runs `mosaik map <verb>`.
fn a_new_keeper_waits_for_a_suspended_copy(world: &World, verb: &str) {
    let first = world.keeper(0, &[]);
    world.shell("set", &["k", "1"]);
    let holder = if verb == "watch" {
        let watcher = world.map(0, "watch", &[]);
        wait_shows(&watcher, &[("k", 1)]);
        watcher.signal("STOP");
        drop(first);
        watcher
    } else {
        first.signal("STOP");
        first
    };
    let keeper = world.map(0, "keep", &[]);
    let get = world.map(0, "get", &["k"]);
    let is_told = |tool| has_said(tool, "holds its state but does not answer");
    let are_told = holds_within(promised(10.0), || is_told(&keeper) && is_told(&get));
    assert!(are_told && !is_ready(&keeper));
    assert!(!has_said(&keeper, ADVICE) && !has_said(&keeper, "kill"));
    let mut check = world.tool(0, &["inspect", "problems"]);
    check.succeed(seconds(60));
    let problems = check.lines().concat();
    assert!(problems.contains("stalled group"), "{problems}");
    holder.signal("CONT");
    assert_eq!(get.wait_lines(1), ["1"]);
    until("the new keeper is online", || is_ready(&keeper));
    until("the problem ends", || {
        let mut check = world.tool(0, &["inspect", "problems"]);
        check.wait(seconds(60)).success() && !check.lines().concat().contains("stalled group")
    });
    assert_continued(world, &[]);
}

fn a_map_is_writable_once_its_durable_leader_has_left(world: &World) {
    let durable = durable_keeper(world, 0);
    let _keeper = world.keeper(1, &[]);
    world.shell("set", &["k", "1"]);
    world.end(durable, "TERM");
    let mut leave = world.map(0, "leave", &["--data-dir", &world.path("0")]);
    leave.succeed(seconds(60));
    world.shell("set", &["k", "1"]);
    assert_continued(world, &[]);
}

fn a_server_reads_what_the_last_script_wrote(world: &World, exit: Exit) {
    let mut server = Client::start(world, 0, &Kind::CellReader, None);
    for value in 1..=3 {
        let mut script = Client::online(world, DESK, &Kind::CellWriter, None);
        script.apply(&Request::Put(value));
        script.end(exit);
    }
    until("the server reads 3", || {
        server.get::<Option<u64>>(&Request::Read) == Some(3)
    });
}

fn a_durable_service_outlives_a_script(world: &World, exit: Exit) {
    let mut service = Client::online(world, 0, &Kind::Writer, Some("service"));
    service.apply(&insert("a", 1));
    let mut script = Client::online(world, DESK, &Kind::Writer, None);
    service.wait_voters(2);
    script.apply(&insert("b", 2));
    script.end(exit);
    let ended = Instant::now();
    let writes = holds_within(promised(15.0), || {
        service.ask::<bool>(&insert("c", 3)).is_ok()
    });
    assert!(writes, "the service stays offline");
    world.remark(format_args!("wrote after {:.1?}", ended.elapsed()));
    let mut script = Client::online(world, DESK, &Kind::Writer, None);
    script.apply(&insert("a", 4));
    script.end(Exit::Close);
    service.get::<()>(&Request::Online);
    let held: Content = service.get(&Request::ReadStrong);
    assert_eq!(held, content(&[("a", 4), ("b", 2), ("c", 3)]));
}

fn a_third_keeper_gets_the_content(world: &World, victim: usize, signal: &str) {
    let mut keepers = vec![world.keeper(0, &[]), world.keeper(1, &[])];
    world.shell("set", &["k", "1"]);
    world.end(keepers.remove(victim), signal);
    let third = world.map(2, "keep", &[]);
    continues(world, 1 - victim, &keepers[0], || is_ready(&third));
    assert_continued(world, &[]);
}

fn the_survivor_of_three_keepers_is_continued(world: &World) {
    let options = ["--min-voters", "2"];
    let keep = |machine| world.map(machine, "keep", &options);
    let keepers = [0, 1, 2].map(keep);
    until("the keepers are online", || keepers.iter().all(is_ready));
    world.shell("set", &[&["k", "1"], &options[..]].concat());
    let [survivor, second, third] = keepers;
    drop((second, third));
    let restarted = [1, 2].map(keep);
    continues(world, 0, &survivor, || restarted.iter().all(is_ready));
    assert_continued(world, &options);
}

fn a_watcher_does_not_undo_a_restore(world: &World) {
    let [data, backup, restored] = ["data", "backup", "restored"].map(|name| world.path(name));
    let keeper = world.keeper(0, &["--data-dir", &data]);
    let watcher = world.map(1, "watch", &[]);
    world.shell("set", &["k", "1"]);
    world.group(0, &["backup", &data, &backup]);
    world.shell("set", &["k", "9"]);
    world.shell("set", &["mistake", "9"]);
    wait_shows(&watcher, &[("k", 9), ("mistake", 9)]);
    world.end(keeper, "TERM");
    world.group(0, &["restore", &backup, &restored]);
    let keeper = world.keeper(0, &["--data-dir", &restored]);
    wait_shows(&watcher, &[("k", 1)]);
    assert_continued(world, &[]);
    wait_shows(&watcher, &[("k", 2)]);
    // Undo the restore. The watcher cannot follow, and must say why.
    world.end(keeper, "TERM");
    let _keeper = world.keeper(0, &["--data-dir", &data]);
    until("the watcher names the restore", || {
        has_said(&watcher, "all readers that saw the restore")
    });
}

fn old_keepers_return_after_a_restore(world: &World) {
    let keep = |machine, name| world.map(machine, "keep", &["--data-dir", &world.path(name)]);
    let keepers = [0, 1, 2].map(|machine| durable_keeper(world, machine));
    world.shell("set", &["k", "1"]);
    world.shell("get", &["k"]);
    world.group(0, &["backup", &world.path("0"), &world.path("backup")]);
    world.shell("set", &["k", "9"]);
    drop(keepers);
    world.group(
        0,
        &["restore", &world.path("backup"), &world.path("restored")],
    );
    let restored = keep(0, "restored");
    until("the restored keeper asks for help", || {
        has_said(&restored, "including 1 that restarted")
    });
    world.recover(0);
    until("the restored keeper is online", || is_ready(&restored));
    // Pause the restored keeper, so that the old keepers form a majority without it.
    restored.signal("STOP");
    let old = [keep(1, "1"), keep(2, "2")];
    until("the old keepers are online", || old.iter().all(is_ready));
    restored.signal("CONT");
    let is_told = |tool: &Process| has_said(tool, "both refuse writes");
    until("every keeper reports the conflict", || {
        is_told(&restored) && old.iter().all(is_told)
    });
    let set = world.map(DESK, "set", &["lost", "1"]);
    let get = world.map(DESK, "get", &["k"]);
    until("new clients are told", || is_told(&set) && is_told(&get));
    assert!(get.lines().is_empty(), "a client read from one side");
    drop((set, get, old));
    let _replacement = world.keeper(1, &["--data-dir", &world.path("new")]);
    assert_continued(world, &[]);
}

fn a_lock_is_taken_over_from_a_dead_holder(world: &World) {
    // Across machines, only nodes with a data directory vote in a lock.
    let directory = |name| world.is_lan().then_some(name);
    let mut holder = Client::start(world, 0, &Kind::Lock, directory("holder"));
    let token: u64 = holder.get(&Request::Take);
    let mut standby = Client::online(world, 1, &Kind::Lock, directory("standby"));
    standby.wait_voters(2);
    standby.send(&Request::Take);
    holder.end(Exit::Kill);
    let killed = Instant::now();
    continues(world, 1, &standby.process, || standby.has_reply());
    assert!(standby.reply::<u64>().expect("the lock") > token);
    world.remark(format_args!("took over after {:.1?}", killed.elapsed()));
}

fn a_job_is_taken_over_from_a_dead_worker(world: &World) {
    let mut producer = Client::online(world, 0, &Kind::Queue, None);
    producer.apply(&Request::Put(1));
    let mut worker = Client::online(world, 1, &Kind::Queue, None);
    worker.wait_voters(2);
    let asked = Instant::now();
    let token: u64 = worker.get(&Request::Take);
    worker.end(Exit::Kill);
    let mut worker = Client::start(world, 1, &Kind::Queue, None);
    assert!(worker.get::<u64>(&Request::Take) > token);
    assert!(asked.elapsed() >= CLAIM_LEASE, "the lease was cut short");
    worker.apply(&Request::Finish);
    until("the job is done", || {
        producer.get::<Vec<u64>>(&Request::Read).is_empty()
    });
}

fn a_dropped_lock_goes_to_the_other_durable_node(world: &World) {
    let mut first = Client::start(world, 0, &Kind::Lock, Some("first"));
    let token: u64 = first.get(&Request::Take);
    let mut second = Client::online(world, 1, &Kind::Lock, Some("second"));
    second.wait_voters(2);
    first.apply(&Request::Finish);
    first.apply(&Request::DropHandle);
    second.wait_voters(1);
    assert!(second.get::<u64>(&Request::Take) > token);
}

fn durable_keeper(world: &World, machine: usize) -> Process {
    world.keeper(machine, &["--data-dir", &world.path(&machine.to_string())])
}

fn a_durable_keeper_is_replaced(world: &World, signal: &str) {
    let [first, second] = [0, 1].map(|machine| durable_keeper(world, machine));
    world.shell("set", &["k", "1"]);
    world.end(first, signal);
    let third = world.map(2, "keep", &["--data-dir", &world.path("2")]);
    if signal == "KILL" {
        works_or_advises(world, 1, &second, || is_ready(&third));
    }
    until("the new keeper is online", || is_ready(&third));
    assert_continued(world, &[]);
}

fn three_durable_keepers_scale_down_to_one(world: &World) {
    let [first, second, third] = [0, 1, 2].map(|machine| durable_keeper(world, machine));
    world.shell("set", &["k", "1"]);
    world.end(third, "TERM");
    world.end(second, "TERM");
    let get = world.map(DESK, "get", &["k"]);
    works_or_advises(world, 0, &first, || !get.lines().is_empty());
    assert_continued(world, &[]);
}

fn a_writer_without_a_ticket_is_not_allowed(world: &World) {
    let mut owner = Client::online(world, 0, &Kind::Issuer, None);
    owner.apply(&insert("k", 1));
    let kind = Kind::Ticketless(owner.get(&Request::Key));
    let mut stranger = Client::start(world, 1, &kind, None);
    let started = Instant::now();
    until("the write is not allowed", || {
        let error = stranger
            .ask::<bool>(&insert("k", 2))
            .expect_err("it has no ticket");
        // Keep trying for 6 s, which is longer than the bootstrap delay, to show that `stranger`
        // does not bootstrap a group of its own.
        error.text.starts_with("NotAllowed") && started.elapsed().as_secs() >= 6
    });
    assert_eq!(stranger.status().lineage, None);
    assert_eq!(
        owner.get::<Content>(&Request::ReadStrong),
        content(&[("k", 1)])
    );
}

/// Bootstraps two writers separately, runs `work` on each, and waits until their groups merge.
fn merged<'w>(world: &'w World, kind: &Kind, work: fn(&mut Client<'_>, u64)) -> [Client<'w>; 2] {
    let mut first = Client::online(world, 0, kind, Some("first"));
    work(&mut first, 1);
    let first = if world.is_lan() {
        world.move_to(0, 1);
        Some(first)
    } else {
        first.end(Exit::Close);
        // The machine would know of the stopped node's data.
        std::fs::rename(world.path("first"), world.path("away")).unwrap();
        None
    };
    let mut second = Client::online(world, 1, kind, Some("second"));
    work(&mut second, 2);
    if world.is_lan() {
        world.move_to(0, 0);
    } else {
        std::fs::rename(world.path("away"), world.path("first")).unwrap();
    }
    let first = first.unwrap_or_else(|| Client::start(world, 0, kind, Some("first")));
    let mut sides = [first, second];
    for side in &mut sides {
        side.wait_voters(2);
        side.get::<()>(&Request::Online);
    }
    sides
}

fn a_merge_keeps_transactions_and_reports_conflicts(world: &World) {
    let sides = merged(world, &Kind::Writer, |side, n| {
        side.apply(&Request::Reserve(vec![format!("a{n}"), format!("b{n}")], n));
        side.apply(&Request::Reserve(
            vec!["seat".to_owned(), format!("paid{n}")],
            n,
        ));
    });
    let [first, second] = sides.map(|mut side| (side.get::<Content>(&Request::ReadStrong), side));
    let winner = first.0["seat"];
    let mut expected = content(&[("a1", 1), ("b1", 1), ("a2", 2), ("b2", 2), ("seat", winner)]);
    expected.insert(format!("paid{winner}"), winner);
    assert_eq!([&first.0, &second.0], [&expected; 2]);
    let loser = if winner == 1 { &second.1 } else { &first.1 };
    until("the conflict is reported", || {
        loser
            .process
            .said()
            .iter()
            .any(|line| counts(line, "displaced"))
    });
}

fn a_merge_does_not_bring_finished_jobs_back(world: &World) {
    let mut sides = merged(world, &Kind::Queue, |side, n| {
        side.apply(&Request::Put(n));
        side.get::<u64>(&Request::Take);
        side.apply(&Request::Finish);
        side.apply(&Request::Put(10 + n));
    });
    for side in &mut sides {
        until("only the open jobs are left", || {
            side.get::<Vec<u64>>(&Request::Read) == [11, 12]
        });
    }
}

fn adding_min_keepers_warns_about_the_stored_map(world: &World) {
    let keeper = durable_keeper(world, 0);
    world.shell("set", &["k", "1"]);
    world.end(keeper, "TERM");
    let keeper = world.map(
        0,
        "keep",
        &["--data-dir", &world.path("0"), "--min-keepers", "2"],
    );
    keeper.wait_said("a warning with the stored map and its settings", |line| {
        (line.contains(STORE) && line.contains("--min-keepers 1")).then_some(())
    });
    world.end(keeper, "TERM");
    let _keeper = durable_keeper(world, 0);
    assert_eq!(world.shell("ls", &[]), ["k\t1"]);
}

fn readers_are_told_that_the_keepers_are_gone(world: &World, signal: &str) {
    let keeper = world.keeper(0, &[]);
    world.shell("set", &["k", "1"]);
    let mut reader = Client::online(world, 1, &Kind::Reader, None);
    let mut script = Client::online(world, 4, &Kind::WriterWithoutVote, None);
    let watcher = world.map(2, "watch", &[]);
    let timeout = seconds(10).as_secs().to_string();
    let mut impatient = world.map(3, "watch", &["--timeout", &timeout]);
    wait_shows(&watcher, &[("k", 1)]);
    wait_shows(&impatient, &[("k", 1)]);
    world.end(keeper, signal);
    let ended = Instant::now();
    let are_told = holds_within(promised(10.0), || {
        reader.status().stall.is_some()
            && script.status().stall.is_some()
            && has_said(&reader.process, ADVICE)
            && has_said(&watcher, ADVICE)
    });
    assert!(are_told, "a reader was not told");
    world.remark(format_args!("told after {:.1?}", ended.elapsed()));
    let error = reader
        .ask::<Content>(&Request::ReadStrong)
        .expect_err("no keeper runs");
    let rejected = script
        .ask::<bool>(&insert("k", 2))
        .expect_err("no keeper runs");
    for (error, status) in [(error, reader.status()), (rejected, script.status())] {
        assert_eq!(error.text, "Offline(Offline)");
        let text = status.stall.expect("a stall");
        assert!(
            text.contains("1 of 1 voters missing") && text.contains(ADVICE),
            "{text}"
        );
    }
    assert_eq!(reader.get::<Content>(&Request::Read), content(&[("k", 1)]));
    assert_eq!(impatient.wait(seconds(60)).code(), Some(124));
}
