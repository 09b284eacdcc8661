//! Servers of the role `server:3` that are destroyed or stopped, with nobody to give a command.

use {
    super::{get, program, succeeds},
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    core::time::Duration,
    mosaik::{
        Network,
        collections::{Lock, Map},
        futures::TryStreamExt,
        topics::{Start, Topic},
    },
    std::{collections::VecDeque, fs},
    testkit::{Process, seconds, until},
    tokio::{runtime::Runtime, sync::watch, time::sleep},
};

const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// Waits as a platform does, and shows the server's log if that is in vain.
pub(super) fn wait_ready(server: &Process) {
    let is_ready = || get(server, "/readyz").starts_with("HTTP/1.1 200");
    let ready = testkit::poll(seconds(60), 50, || is_ready().then_some(()));
    assert!(
        ready.is_some(),
        "{}\n{:#?}",
        get(server, "/readyz"),
        server.said()
    );
}

/// Servers that meet only through seeds, the oldest first.
struct Fleet {
    servers: VecDeque<Process>,
    started: usize,
    shell: Shell,
}

impl Fleet {
    fn start_blank(&mut self) -> &Process {
        let mut command = self.shell.command(&format!(
            "server -n shop --preset isolated --role server:3 --open --replace-after 2s --data-dir {} --health 127.0.0.1:0",
            self.started
        ));
        if let Some(newest) = self.servers.back() {
            let line = says(newest, "join with --peer");
            command.args(["--peer", line.rsplit(' ').next().unwrap()]);
        }
        self.started += 1;
        self.servers.push_back(Process::start(&mut command));
        self.servers.back().unwrap()
    }

    fn destroy_oldest(&mut self) {
        let directory = (self.started - self.servers.len()).to_string();
        self.servers.pop_front().unwrap().kill();
        fs::remove_dir_all(self.shell.0.file(&directory)).unwrap();
    }
}

/// Writes each number to a topic and a map, until nobody watches `count`. Returns the final count.
fn write(node: &Network, count: watch::Sender<u64>) -> impl Future<Output = u64> + use<> {
    let publisher = Topic::<u64>::new(node, "log").publisher();
    let map = Map::<u64, u64>::client(node, "numbers").with_timeout(seconds(60));
    async move {
        let mut next = 0_u64;
        while count.send(next).is_ok() {
            assert_eq!(publisher.publish(next).await.unwrap(), next);
            // An addition that ran twice would leave a wrong number.
            map.add(next, next.cast_signed()).await.unwrap();
            next += 1;
            sleep(WRITE_INTERVAL).await;
        }
        next
    }
}

// Guarantees: R7, R8
#[test]
fn every_server_is_replaced_without_a_command_while_clients_outlive_their_seed() {
    let runtime = Runtime::new().unwrap();
    let _entered = runtime.enter();
    let mut fleet = Fleet {
        servers: VecDeque::new(),
        started: 0,
        shell: Shell(Place::keyed()),
    };
    for _ in 0..3 {
        fleet.start_blank();
    }
    fleet.servers.iter().for_each(wait_ready);
    let [writer, watcher] = [(); 2].map(|()| program(&runtime, &fleet.servers[0]));
    let lock = Lock::client(&writer, "report").with_lease(seconds(20));
    let guard = succeeds(&runtime, lock.acquire());
    let (count, counted) = watch::channel(0);
    let writing = runtime.spawn(write(&writer, count));
    let wait_for_writes = || {
        let before = *counted.borrow();
        until("writes succeed", || *counted.borrow() > before + 1);
    };
    wait_for_writes();
    // These two handles stay unused until all the servers that they know are gone.
    let topic = Topic::<u64>::new(&watcher, "log");
    let (mut reader, mut worker) = (topic.reader(Start::First), topic.worker("audit"));
    succeeds(&runtime, reader.online());
    succeeds(&runtime, worker.online());
    let replica = Map::<u64, u64>::reader(&watcher, "numbers");
    until("the replica has joined", || !replica.is_empty());

    for _ in 0..3 {
        fleet.destroy_oldest();
        wait_ready(fleet.start_blank());
    }
    wait_for_writes();

    // Unless the first server has handed its votes to the spare, the second takes the majority with it.
    wait_ready(fleet.start_blank());
    fleet.servers[0].terminate();
    fleet.servers[0].succeed(seconds(60));
    fleet.servers.pop_front();
    fleet.destroy_oldest();
    wait_for_writes();

    drop(counted);
    let count = succeeds(&runtime, writing);
    for number in 0..count {
        assert_eq!(*succeeds(&runtime, reader.next()).unwrap().value(), number);
        until("the replica has the entry", || {
            replica.get(&number) == Some(number)
        });
    }
    let map = Map::<u64, u64>::client(&writer, "numbers");
    assert_eq!(succeeds(&runtime, map.len()) as u64, count);
    let entries: Vec<_> = succeeds(&runtime, map.entries().try_collect());
    assert!(entries.iter().all(|(key, sum)| key == sum), "{entries:?}");
    let job = succeeds(&runtime, worker.next()).unwrap();
    assert_eq!(job.offset(), 0);
    succeeds(&runtime, job.done());
    assert!(guard.is_held());
    drop(guard);
    drop(succeeds(
        &runtime,
        Lock::client(&watcher, "report").acquire(),
    ));
}
