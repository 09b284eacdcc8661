//! Seeded histories of a topic on three servers. Each has every kind of fault once, in a random order, while a
//! publisher, a reader and two workers run.

use {
    super::{
        runner::{run_all, setting},
        world::{DESK, Layout, NETWORK, TOOL, World, has_said, until},
    },
    mosaik_primitives::prng::Prng,
    std::{
        fs,
        path::{Path, PathBuf},
        process::{Command, Stdio},
    },
    testkit::{Process, seconds, small_disk},
};

const TEST: &str = "lifecycles::topics::acknowledged_items_survive_seeded_faults";
const KEYS: usize = 5;
/// Enough for the servers to compact their logs after each fault or two, so that items depend on their files.
const ITEMS_PER_FAULT: usize = 30;
const ITEM_BYTES: usize = 100_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Kill,
    Partition,
    PowerLoss,
    Damage,
    Wipe,
    FullDisk,
    KillWorker,
}

// Guarantees: L1, L2, L4
#[test]
fn acknowledged_items_survive_seeded_faults() {
    if let Some(seed) = setting::<u64>("TOPIC_CHILD") {
        return run_all(vec![(
            format!("seed {seed}"),
            Layout::Lan,
            |world: &World| history(world, seed),
        )]);
    }
    for seed in (setting("SEED").unwrap_or(0_u64)..).take(setting("TOPIC_SEEDS").unwrap_or(1)) {
        small_disk::run_test(
            TEST,
            1_024,
            ("MOSAIK_LIFECYCLE_TOPIC_CHILD", &seed.to_string()),
        );
    }
}

fn server(world: &World, machine: usize) -> Process {
    let mut command = world.command(machine, TOOL);
    command.args([
        "server",
        "-n",
        NETWORK,
        "--role",
        "keeper:3",
        "--identity-file",
        &world.identity(machine),
    ]);
    command
        .args(["--data-dir", &world.path(&machine.to_string())])
        .env("RUST_LOG", "warn,mosaik::keepers::topics::files=trace");
    world.spawn(format!("server {machine}"), &mut command)
}

fn tool(world: &World, verb: &str, options: &str) -> Command {
    let mut command = world.command(DESK, TOOL);
    command
        .args(["topic", verb, "-n", NETWORK, "events"])
        .args(options.split_whitespace())
        .stdin(Stdio::piped());
    command
}

fn segments(world: &World, machine: usize) -> Vec<PathBuf> {
    let list = |path: &Path| {
        fs::read_dir(path)
            .into_iter()
            .flatten()
            .map(|it| it.unwrap().path())
    };
    let mut files: Vec<_> = list(world.path(&format!("{machine}/topics")).as_ref())
        .flat_map(|it| list(&it))
        .collect();
    files.sort();
    files
}

/// Drops the items that a killed server had not synced. The store's own tests do the same for the log.
fn lose_unsynced(world: &World, machine: usize) {
    let log = world.logged();
    for file in segments(world, machine) {
        let suffix = format!(" bytes of {}", file.display());
        match log
            .iter()
            .rev()
            .find_map(|line| line.strip_suffix(&suffix)?.rsplit(' ').next()?.parse().ok())
        {
            Some(len) => fs::File::options()
                .write(true)
                .open(file)
                .unwrap()
                .set_len(len)
                .unwrap(),
            None => fs::remove_file(file).unwrap(),
        }
    }
}

fn damage(world: &World, machine: usize, random: &mut Prng) {
    for file in segments(world, machine) {
        let mut bytes = fs::read(&file).unwrap();
        let at = random.below(bytes.len().max(1));
        match (random.below(3), bytes.get_mut(at)) {
            (0, Some(byte)) => *byte ^= 1,
            (1, _) => bytes.truncate(at),
            _ => bytes.clear(),
        }
        fs::write(file, bytes).unwrap();
    }
}

fn line(number: usize) -> String {
    format!(
        "[{number},{},\"{}\"]",
        number % KEYS,
        "x".repeat(ITEM_BYTES)
    )
}

fn history(world: &World, seed: u64) {
    use Fault::{Damage, FullDisk, Kill, KillWorker, Partition, PowerLoss, Wipe};
    let mut random = Prng::new(seed);
    let mut faults = [
        Kill, Partition, PowerLoss, Damage, Wipe, FullDisk, KillWorker,
    ];
    faults.sort_by_cached_key(|_| random.next());
    let start = |verb: &str, options| world.spawn(verb.to_owned(), &mut tool(world, verb, options));
    let (done, filler) = (world.path("done"), PathBuf::from(world.path("filler")));
    // The file has its page before the disk is full.
    fs::write(&done, "\n").unwrap();
    let worker = |options: &str| {
        let mut command = tool(
            world,
            "work",
            &format!("--group g --lease 8s --at-once 2 --max-attempts 99 {options} -- sh -c"),
        );
        world.spawn(
            "worker".to_owned(),
            command.arg(format!("echo $MOSAIK_JOB_OFFSET >> {done}")),
        )
    };
    let mut servers = [0, 1, 2].map(|machine| server(world, machine));
    let (live, mut workers) = (start("sub", ""), [worker(""), worker("")]);
    let lines: Vec<_> = (0..faults.len() * ITEMS_PER_FAULT).map(line).collect();
    for (round, (fault, input)) in faults
        .into_iter()
        .zip(lines.chunks(ITEMS_PER_FAULT))
        .enumerate()
    {
        // Only a publisher that is restarted needs ids.
        let options = if fault == FullDisk {
            "--key-field 1 --id-field 0"
        } else {
            "--key-field 1"
        };
        let (mut publisher, machine) = (start("pub", options), random.below(3));
        let (before, after) = input.split_at(1 + random.below(input.len() - 1));
        publisher.write(&format!("{}\n", before[0]));
        live.wait_written(|lines| (lines.len() > round * ITEMS_PER_FAULT).then_some(()))
            .expect("the first item");
        until("every server has every item", || {
            let mut list = world.tool(machine, &["keeper", "list"]);
            list.wait(seconds(60));
            list.lines().concat().matches(" kept ").count() == 3
                && servers.iter().all(|it| has_said(it, "the server is ready"))
        });
        publisher.write(&(before[1..].join("\n") + "\n"));
        world.remark(format_args!("{fault:?} {machine}"));
        match fault {
            Kill | Damage | Wipe => servers[machine].kill(),
            Partition => world.move_to(machine, 1),
            FullDisk => assert!(small_disk::fill(&filler) > 0),
            KillWorker => workers[machine % 2] = worker(""),
            PowerLoss => {
                servers.iter_mut().for_each(Process::kill);
                for (machine, process) in servers.iter_mut().enumerate() {
                    process.wait(seconds(60));
                    lose_unsynced(world, machine);
                    *process = server(world, machine);
                }
            }
        }
        std::thread::scope(|scope| {
            scope.spawn(|| publisher.write(&after.join("\n")));
            if fault == FullDisk {
                until("the servers report it", || {
                    servers.iter().all(|it| has_said(it, "no room for items"))
                });
                fs::remove_file(&filler).unwrap();
            }
        });
        publisher.close_input();
        if fault == FullDisk {
            assert!(
                publisher.wait(seconds(90)).success()
                    || has_said(&publisher, "cannot store more items")
            );
            publisher = start("pub", options);
            publisher.write(&input.join("\n"));
            publisher.close_input();
        }
        publisher.succeed(seconds(90));
        match fault {
            Damage => damage(world, machine, &mut random),
            Wipe => fs::remove_dir_all(world.path(&machine.to_string())).unwrap(),
            _ => world.move_to(machine, 0),
        }
        if matches!(fault, Kill | Damage | Wipe) {
            servers[machine] = server(world, machine);
        }
    }

    let mut replay = start("sub", "--until-end");
    replay.succeed(seconds(90));
    assert!(
        replay.lines() == lines && live.wait_lines(lines.len()) == lines,
        "a reader's items differ"
    );
    let content = |machine| {
        segments(world, machine)
            .iter()
            .map(|it| fs::read(it).ok())
            .collect::<Vec<_>>()
    };
    until("all servers have the same files", || {
        content(0) == content(1) && content(1) == content(2)
    });
    worker("--until-empty").succeed(seconds(90));
    let done = fs::read_to_string(&done).unwrap();
    for key in 0..KEYS {
        let mut offsets: Vec<usize> = done
            .split_whitespace()
            .map(|it| it.parse().unwrap())
            .filter(|it| it % KEYS == key)
            .collect();
        offsets.dedup();
        assert_eq!(
            offsets,
            (key..lines.len()).step_by(KEYS).collect::<Vec<_>>()
        );
    }
}
