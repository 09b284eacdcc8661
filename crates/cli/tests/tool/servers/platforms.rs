//! One cluster with a server of each platform. `cargo xtask platforms` names the other platforms' tools in
//! `MOSAIK_OTHER_TOOLS`; without that variable, all servers run this build.

use {
    super::{CLIENT, get},
    crate::{
        map::{Shell, says},
        tool::{Place, with_program},
    },
    mosaik_primitives::prng::Prng,
    std::{collections::BTreeMap, env, fs, process::Stdio},
    testkit::{Process, seconds, until},
};

const ITEMS_PER_ROUND: usize = 20;
const ITEM_BYTES: usize = 20_000;

struct Site {
    shell: Shell,
    /// The tool of each platform.
    tools: Vec<String>,
    /// The running servers by their platform, each with its data directory.
    servers: BTreeMap<usize, (Process, String)>,
    items: Vec<String>,
}

impl Site {
    fn new() -> Self {
        let others = env::var("MOSAIK_OTHER_TOOLS").unwrap_or_default();
        let mut tools: Vec<_> = others.split_terminator(':').map(str::to_owned).collect();
        tools.resize(3, env!("CARGO_BIN_EXE_mosaik").to_owned());
        Self {
            shell: Shell(Place::new()),
            tools,
            servers: BTreeMap::new(),
            items: Vec::new(),
        }
    }

    fn start(&self, platform: usize, line: &str) -> Process {
        let mut command = with_program(&self.tools[platform], &self.shell.command(line));
        Process::start(command.stdin(Stdio::piped()))
    }

    fn output(&self, platform: usize, line: &str) -> Vec<String> {
        let mut tool = self.start(platform, line);
        tool.succeed(seconds(90));
        tool.lines()
    }

    /// Returns the options that name the running servers, because Windows has no runtime directory.
    fn peers(&self) -> String {
        let addresses = self.servers.values().map(|(server, _)| {
            let line = says(server, "join with --peer");
            [" --peer ", line.rsplit(' ').next().unwrap()].concat()
        });
        addresses.collect()
    }

    fn start_server(&mut self, platform: usize, directory: String) {
        let options = format!(
            "--data-dir {directory} --health 127.0.0.1:0{}",
            self.peers()
        );
        let server = self.start(
            platform,
            &format!("server -n shop --role server:3 {options}"),
        );
        self.servers.insert(platform, (server, directory));
    }

    /// Kills a server, and returns its data directory.
    fn kill(&mut self, platform: usize) -> String {
        self.servers.remove(&platform).unwrap().1
    }

    fn wait_ready(&self) {
        for (server, _) in self.servers.values() {
            let is_ready = || {
                get(server, "/readyz")
                    .starts_with("HTTP/1.1 200")
                    .then_some(())
            };
            let ready = testkit::poll(seconds(60), 100, is_ready);
            assert!(
                ready.is_some(),
                "{}\n{:#?}",
                get(server, "/readyz"),
                server.said()
            );
        }
    }

    /// Publishes items with the tool of `platform`, causes `fault` among them, and records their count in a map.
    fn write(&mut self, platform: usize, fault: impl FnOnce(&mut Self)) {
        let first = self.items.len();
        let item = |number| format!("{number} größer {}", "x".repeat(ITEM_BYTES));
        self.items
            .extend((first..first + ITEMS_PER_ROUND).map(item));
        let mut publisher = self.start(
            platform,
            &format!("topic pub -n shop events{}", self.peers()),
        );
        let middle = first + ITEMS_PER_ROUND / 2;
        assert!(publisher.write(&(self.items[first..middle].join("\n") + "\n")));
        until("the first items are stored", || {
            self.read(platform).len() > first
        });
        fault(self);
        assert!(publisher.write(&self.items[middle..].join("\n")));
        publisher.close_input();
        publisher.succeed(seconds(90));
        let entry = format!("counts {first:04} {}", self.items.len());
        self.output(
            platform,
            &format!("map set {CLIENT} {entry} --timeout 240{}", self.peers()),
        );
    }

    fn read(&self, platform: usize) -> Vec<String> {
        self.output(
            platform,
            &format!("topic sub -n shop events --until-end{}", self.peers()),
        )
    }

    fn has_everything(&self, platform: usize) {
        assert!(self.read(platform) == self.items, "the items differ");
        let firsts = (0..self.items.len()).step_by(ITEMS_PER_ROUND);
        let counts: Vec<_> = firsts
            .map(|first| format!("{first:04}\t{}", first + ITEMS_PER_ROUND))
            .collect();
        assert_eq!(
            self.output(platform, &format!("map ls {CLIENT} counts{}", self.peers())),
            counts
        );
    }
}

#[test]
fn servers_of_all_platforms_survive_faults_and_restore_each_others_backups() {
    let seed = env::var("MOSAIK_PLATFORM_SEED").map_or(0, |seed| seed.parse().unwrap());
    let (mut site, mut random) = (Site::new(), Prng::new(seed));
    for platform in 0..3 {
        site.start_server(platform, format!("first{platform}"));
    }
    site.wait_ready();

    // Every server is killed once and destroyed once, unless all are of the same build.
    let platforms = if site.tools[0] == site.tools[2] {
        0..1
    } else {
        0..3
    };
    let mut faults: Vec<_> = platforms
        .clone()
        .flat_map(|platform| [(platform, false), (platform, true)])
        .collect();
    faults.sort_by_cached_key(|_| random.next());
    for (round, (platform, is_destroyed)) in faults.into_iter().enumerate() {
        eprintln!(
            "killing the server of {}; destroyed: {is_destroyed}",
            site.tools[platform]
        );
        let mut directory = String::new();
        site.write(round % 3, |site| directory = site.kill(platform));
        if is_destroyed {
            fs::remove_dir_all(site.shell.0.file(&directory)).unwrap();
        }
        site.start_server(platform, directory);
        site.wait_ready();
        site.has_everything(random.below(3));
    }

    // After two rounds, every platform has restored a backup of each other one.
    for shift in 1..platforms.len().max(2) {
        let directories = [0, 1, 2].map(|platform| site.kill(platform));
        for (platform, directory) in directories.iter().enumerate() {
            let (backup, next) = (format!("backup{shift}{platform}"), (platform + shift) % 3);
            eprintln!(
                "{} restores the backup of {}",
                site.tools[next], site.tools[platform]
            );
            site.output(platform, &format!("group backup {directory} {backup}"));
            site.output(
                next,
                &format!("group restore {backup} restored{shift}{next}"),
            );
        }
        for platform in 0..3 {
            site.start_server(platform, format!("restored{shift}{platform}"));
        }
        site.wait_ready();
        site.write(shift, |_| ());
        platforms
            .clone()
            .for_each(|platform| site.has_everything(platform));
    }
}
