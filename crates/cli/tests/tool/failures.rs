//! Tests how publishers and subscribers react when a peer's process dies.

use {
    crate::tool::{Place, wait_id},
    std::{
        process::Stdio,
        sync::{
            Arc, Mutex,
            atomic::{AtomicBool, Ordering},
        },
        thread,
        time::{Duration, Instant},
    },
    testkit::{Process, seconds},
};

/// Two publishers that continuously stream numbered lines to three subscribers.
struct Five {
    /// The processes that publish the streams named `first` and `second`.
    publishers: [Arc<Mutex<Process>>; 2],
    /// Two subscribers of the stream named `first`, and one of the stream named `second`.
    subscribers: [Process; 3],
    stop: Arc<AtomicBool>,
    _place: Place,
}

const NETWORK: &str = "five";

impl Five {
    fn start() -> Self {
        let place = Place::new();
        let subscribe = |stream: &str| place.run(&["sub", "-n", NETWORK, stream]);
        let subscribers = [subscribe("first"), subscribe("first"), subscribe("second")];
        let stop = Arc::new(AtomicBool::new(false));
        let publish = |stream: &str, wait: &str| {
            let mut command = place.command(&["pub", "-n", NETWORK, stream, "--wait", wait]);
            let publisher = Process::start(command.stdin(Stdio::piped()));
            feed(publisher, stop.clone())
        };
        let publishers = [publish("first", "2"), publish("second", "1")];
        let five = Self {
            publishers,
            subscribers,
            stop,
            _place: place,
        };
        for subscriber in &five.subscribers {
            subscriber.wait_lines(10);
        }
        let ids = five.ids();
        five.each(|own, tool| {
            for id in ids.iter().filter(|id| *id != own) {
                let line = format!("peer {id} is there");
                tool.wait_said(&line, |said| said.contains(&line).then_some(()));
            }
        });
        five
    }

    fn ids(&self) -> Vec<String> {
        let mut ids = Vec::new();
        self.each(|id, _| ids.push(id.to_owned()));
        ids
    }

    fn each(&self, mut act: impl FnMut(&str, &Process)) {
        for publisher in &self.publishers {
            let publisher = publisher.lock().expect("a publisher");
            act(&wait_id(&publisher), &publisher);
        }
        for subscriber in &self.subscribers {
            act(&wait_id(subscriber), subscriber);
        }
    }

    fn all_report(&self, dead: &str, since: Instant) {
        // Detecting a dead peer usually takes 3 s, but allow more time for a loaded machine. The
        // library's own tests check a tighter limit.
        let limit = seconds(15);
        let line = format!("peer {dead} is gone");
        self.each(|id, tool| {
            if id != dead {
                let left = limit.saturating_sub(since.elapsed());
                let said = tool.said_within(left, |said| said.contains(&line).then_some(()));
                assert!(said.is_some(), "{id} did not report it: {:#?}", tool.said());
            }
        });
    }

    /// Asserts that the subscriber still receives lines, without gaps or duplicates.
    fn still_streams(&self, subscriber: usize) {
        let subscriber = &self.subscribers[subscriber];
        let lines = subscriber.wait_lines(subscriber.lines().len() + 100);
        for pair in lines.windows(2) {
            let numbers = pair
                .iter()
                .map(|line| line.parse::<u64>().expect("a number"));
            let numbers: Vec<u64> = numbers.collect();
            assert_eq!(numbers[0] + 1, numbers[1], "lines are missing or doubled");
        }
    }
}

impl Drop for Five {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Feeds numbered lines to the publisher until `stop` is set or the process exits.
fn feed(mut publisher: Process, stop: Arc<AtomicBool>) -> Arc<Mutex<Process>> {
    let mut stdin = publisher.take_input();
    let publisher = Arc::new(Mutex::new(publisher));
    thread::spawn(move || {
        use std::io::Write;
        for number in 0u64.. {
            let written = writeln!(stdin, "{number}").and_then(|()| stdin.flush());
            if written.is_err() || stop.load(Ordering::Relaxed) {
                return;
            }
            thread::sleep(Duration::from_millis(2));
        }
    });
    publisher
}

#[test]
fn a_killed_subscriber_is_reported_and_the_others_go_on() {
    let mut five = Five::start();
    let dead = wait_id(&five.subscribers[0]);
    five.subscribers[0].kill();
    let since = Instant::now();
    five.all_report(&dead, since);
    five.still_streams(1);
    five.still_streams(2);
}

#[test]
fn a_killed_publisher_is_reported_and_the_others_go_on() {
    let five = Five::start();
    let dead = wait_id(&five.publishers[0].lock().expect("a publisher"));
    five.publishers[0].lock().expect("a publisher").kill();
    let since = Instant::now();
    five.all_report(&dead, since);
    five.still_streams(2);
}

#[test]
fn a_terminated_process_announces_its_departure() {
    let mut five = Five::start();
    let leaving = wait_id(&five.subscribers[0]);
    five.subscribers[0].terminate();
    let since = Instant::now();
    five.subscribers[0].succeed(seconds(10));
    five.all_report(&leaving, since);
    five.still_streams(1);
}

// Guarantees: S1
#[test]
fn until_end_fails_when_a_publisher_is_killed_or_interrupted() {
    for signal in ["KILL", "TERM"] {
        let place = Place::new();
        let mut subscriber = place.run(&["sub", "-n", "dies", "lines", "--until-end"]);
        wait_id(&subscriber);
        let publish = || {
            let mut command = place.command(&["pub", "-n", "dies", "lines"]);
            let mut publisher = Process::start(command.stdin(Stdio::piped()));
            assert!(publisher.write("a line\n"));
            publisher
        };
        let [dies, mut ends] = [publish(), publish()];
        subscriber.wait_lines(2);
        let dead = wait_id(&dies);
        dies.signal(signal);
        ends.close_input();
        ends.succeed(seconds(30));
        assert_eq!(subscriber.wait(seconds(60)).code(), Some(3), "{signal}");
        let said = subscriber.said();
        let last = said.last().expect("a reason");
        assert!(
            last.contains(&dead) && last.contains("before the end of its stream"),
            "{signal}: {said:#?}"
        );
    }
}

// Guarantees: S1
#[test]
fn a_publisher_fails_when_a_subscriber_dies_with_unread_items() {
    let place = Place::new();
    let mut subscriber = place.run(&["sub", "-n", "lacks", "lines"]);
    let mut command = place.command(&["pub", "-n", "lacks", "lines"]);
    let mut publisher = Process::start(command.stdin(Stdio::piped()));
    assert!(publisher.write("a line\n"));
    subscriber.wait_lines(1);
    // Pause the subscriber, so that it dies with a line still unread.
    subscriber.signal("STOP");
    assert!(publisher.write("a line that it never takes\n"));
    publisher.close_input();
    publisher.wait_said("what it waits for", |line| {
        line.contains("has not taken everything").then_some(())
    });
    subscriber.kill();
    assert_eq!(
        publisher.wait(seconds(60)).code(),
        Some(3),
        "{:#?}",
        publisher.said()
    );
}

#[test]
fn exit_codes_distinguish_timeouts_and_interruptions() {
    let place = Place::new();
    let timeout = ["--timeout", "300ms"];
    for args in [
        &["sub", "-n", "codes", "s"][..],
        &["pub", "-n", "codes", "s"],
    ] {
        let mut waiting = place.run(&[args, &timeout].concat());
        assert_eq!(waiting.wait(seconds(10)).code(), Some(124), "{args:?}");
    }
    for (args, code) in [
        (&["sub", "-n", "codes", "s"][..], 0),
        (&["sub", "-n", "codes", "s", "--until-end"], 130),
        (&["sub", "-n", "codes", "s", "--count", "3"], 130),
        (&["pub", "-n", "codes", "p"], 130),
    ] {
        let mut waiting = place.run(args);
        wait_id(&waiting);
        waiting.terminate();
        assert_eq!(waiting.wait(seconds(10)).code(), Some(code), "{args:?}");
    }
}
