//! Reads the content of each fixture, and writes to it.

use {
    super::shop::{Command, Greeter, KEYS, sharded},
    crate::{
        map::{Shell, says},
        servers::{program, succeeds},
    },
    mosaik::machines::{ClientOf, Outputs},
    serde_json::Value,
    std::{fs, thread},
    testkit::{Process, seconds, until},
    tokio::runtime::Runtime,
};

/// Where the data of a fixture comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The data directories of all nodes.
    Directories(&'static [&'static str]),
    Backup(&'static str),
    Export,
}

/// Nodes that run on the data of a fixture.
pub(super) struct Opened<'s> {
    pub(super) shell: &'s Shell,
    pub(super) nodes: Vec<Process>,
    pub(super) source: Source,
    /// The options of a client.
    pub(super) client: &'static str,
    /// The number of earlier checks of this data. Each check expects the writes of those.
    pub(super) round: usize,
}

impl Opened<'_> {
    /// Runs the tool, with a client's options in place of `*`.
    fn run(&self, line: &str) -> Vec<String> {
        self.shell.output(&line.replace('*', self.client))
    }

    /// Returns `stored`, followed by the number of each earlier round.
    fn with_rounds(&self, stored: &[&str]) -> Vec<String> {
        let rounds = (0..self.round).map(|round| round.to_string());
        let stored = stored.iter().map(|&item| item.to_owned());
        stored.chain(rounds).collect()
    }

    /// Checks a map whose first entry has the value `stored`, and whose `other` entries do not change.
    fn map(&self, name: &str, (key, stored): (&str, usize), other: &[&str]) {
        let (value, entries) = (stored + self.round, self.run(&format!("map ls * {name}")));
        assert_eq!(entries[0], format!("{key}\t{value}"));
        assert_eq!(entries[1..], *other);
        self.run(&format!("map set * {name} {key} {}", value + 1));
    }

    fn queue(&self, name: &str, stored: &str) {
        let jobs = self.run(&format!("queue ls * {name}"));
        assert_eq!(jobs.len(), 1 + self.round, "{jobs:?}");
        assert!(jobs.concat().contains(stored), "{jobs:?}");
        self.run(&format!("queue push * {name} {}", self.round));
    }

    /// Checks that a lock's next token exceeds the one in `file`, and stores it there.
    fn lock(&self, name: &str, file: &str) {
        // A restored lock is withheld for one lease.
        let line = format!("lock * {name} --lease 3s -- printenv MOSAIK_LOCK_TOKEN");
        let (token, file) = (self.run(&line).remove(0), self.shell.0.file(file));
        let [last, next] = [&fs::read_to_string(&file).unwrap(), &token]
            .map(|token| token.trim().parse::<u64>().unwrap());
        assert!(next > last, "{next} follows {last}");
        fs::write(file, token).unwrap();
    }

    /// Checks a topic whose consumer group has finished one item, rejected one, and not seen the last.
    fn orders(&self, name: &str) {
        let items = self.with_rounds(&["good", "bad", "open"]);
        assert_eq!(self.run(&format!("topic sub * {name} --until-end")), items);
        let letters = self.run(&format!("topic sub * {name}.dead --until-end"));
        assert_eq!(letters, ["bad"]);
        let work = format!("topic work * {name} --group billing --until-empty -- cat");
        assert_eq!(self.run(&work), items[items.len() - 1..]);
        self.run(&format!("topic pub * {name} {}", self.round));
    }

    fn big_topic(&self, count: usize) {
        let items = self.run("topic sub * big --until-end");
        let expected = (0..count).map(|number| format!("{number:050000}"));
        assert!(items.into_iter().eq(expected), "the items differ");
    }

    /// Checks the objects of `fixtures/write-shop.sh` that are in snapshots, and those in later commands.
    fn shop(&self, has_ids: bool) {
        // The later commands follow the backup and the export.
        let prefixes = match self.source {
            Source::Directories(_) => &["saved", "logged"][..],
            Source::Backup(_) | Source::Export => &["saved"],
        };
        thread::scope(|scope| {
            for prefix in prefixes {
                scope.spawn(move || self.shop_objects(prefix, has_ids));
            }
        });
    }

    fn shop_objects(&self, prefix: &str, has_ids: bool) {
        const READING: &str = r#"{"Gauge":{"value":-1}}"#;
        // An export has neither ids nor locks.
        if self.source != Source::Export {
            if has_ids {
                let repeat = format!("map add * {prefix}/counts tea 5 --id once");
                assert_eq!(self.run(&repeat), ["5"]);
                self.run(&format!("queue push * {prefix}/jobs mail --id once"));
            }
            self.lock(&format!("{prefix}/door"), &format!("{prefix}.token"));
        }
        self.map(&format!("{prefix}/counts"), ("tea", 5), &[]);
        let readings = self.run(&format!("map ls * {prefix}/readings"));
        assert_eq!(readings, [format!("{READING}\t{READING}")]);
        self.queue(&format!("{prefix}/jobs"), "mail");
        self.orders(&format!("{prefix}/orders"));
    }

    /// Checks that each shard has heard and emitted each greeting once, including the undelivered ones.
    fn greeter(&self, file: &str) {
        let stored = fs::read_to_string(self.shell.0.file(file)).unwrap();
        let mut expected: Vec<u64> = stored.lines().map(|line| line.parse().unwrap()).collect();
        expected.extend(vec![9; KEYS.len() * (self.round + 1)]);
        let runtime = Runtime::new().unwrap();
        let (_entered, node) = (runtime.enter(), program(&runtime, &self.nodes[0]));
        let machine = ClientOf::<Greeter>::new(&node, "greeter").with_timeout(seconds(60));
        let shards = succeeds(&runtime, machine.shards());
        assert_eq!(shards.len(), KEYS.len());
        for shard in &shards {
            succeeds(&runtime, shard.execute(Command::Greet(9)).send());
        }
        for (index, shard) in (0..).zip(&shards) {
            let mut heard = Vec::new();
            until("the greetings have arrived", || {
                heard = succeeds(&runtime, shard.query(()));
                heard.len() >= expected.len()
            });
            let mut outputs =
                Outputs::<u64>::of_shard(&node, "greeter", &sharded(), index).unwrap();
            for number in &heard {
                assert_eq!(succeeds(&runtime, outputs.next()), *number);
            }
            heard.sort_unstable();
            assert_eq!(heard, expected, "shard {index}");
        }
        runtime.block_on(node.close());
    }
}

/// Lets one of the programs in `program.rs` check its own data.
pub(super) fn by_program(opened: &mut Opened<'_>) {
    assert!(opened.nodes[0].write(&format!("{}\n", opened.round)));
    says(&opened.nodes[0], "the round is checked");
}

pub(super) fn maps(opened: &mut Opened<'_>) {
    opened.map("prices", ("apple", 45), &["pear\t{\"stock\":[1,2]}"]);
}

pub(super) fn lock(opened: &mut Opened<'_>) {
    opened.lock("it", "lock.token");
}

pub(super) fn queue(opened: &mut Opened<'_>) {
    opened.queue("jobs", "second");
}

pub(super) fn server(opened: &mut Opened<'_>) {
    opened.map("prices", ("tea", 1), &[]);
    opened.queue("jobs", "mail");
    opened.run("lock * report --lease 3s -- true");
    opened.big_topic(300);
    opened.orders("orders");
}

pub(super) fn topics(opened: &mut Opened<'_>) {
    opened.big_topic(120);
    opened.orders("orders");
}

/// `servers::http::released` also checks this fixture's rules, delays and dead letters.
pub(super) fn secured(opened: &mut Opened<'_>) {
    if opened.round == 0 {
        let stored = fs::read_to_string(opened.shell.0.file("listing.json")).unwrap();
        let [then, now] = [stored, opened.run("ls * --json").concat()].map(|listing| {
            let listing: Value = listing.parse().unwrap();
            let objects = listing["objects"].as_array().unwrap().iter();
            let facts = |object: &Value| ["name", "id", "entries"].map(|key| object[key].clone());
            objects.map(facts).collect::<Vec<_>>()
        });
        assert_eq!(now, then);
    }
    for prefix in ["saved", "logged"] {
        opened.map(&format!("{prefix}/prices"), ("tea", 1), &[]);
        let stored = "dead retried discarded delayed cancelled filtered open";
        assert_eq!(
            opened.run(&format!("topic sub * {prefix}/orders --until-end")),
            opened.with_rounds(&stored.split(' ').collect::<Vec<_>>())
        );
        opened.run(&format!("topic pub * {prefix}/orders {}", opened.round));
    }
}

pub(super) fn shop_without_ids(opened: &mut Opened<'_>) {
    opened.shop(false);
}

pub(super) fn shop(opened: &mut Opened<'_>) {
    opened.shop(true);
}

pub(super) fn spread(opened: &mut Opened<'_>) {
    opened.shop(true);
    assert_eq!(opened.run("topic sub * news --until-end"), ["first"]);
    match opened.source {
        Source::Directories(_) => opened.greeter("greetings"),
        Source::Backup(_) => opened.greeter("greetings-of-backup"),
        Source::Export => {}
    }
}
