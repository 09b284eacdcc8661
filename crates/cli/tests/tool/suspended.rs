//! Tests what `mosaik pub` does while a subscriber's process is suspended.

use {
    crate::tool::{Place, wait_id},
    std::{
        io::Write,
        process::Stdio,
        thread::{self, JoinHandle},
        time::Duration,
    },
    testkit::{Process, seconds},
};

/// More lines than the publisher and a connection can buffer.
const MANY: usize = 400_000;
/// Longer than the default resume window.
const ABSENCE: Duration = Duration::from_secs(12);

/// A publisher whose first subscriber is suspended.
struct Suspended {
    publisher: Process,
    subscribers: Vec<Process>,
    lines: usize,
    input: JoinHandle<()>,
    _place: Place,
}

impl Suspended {
    /// Suspends a subscriber after the first of `lines` numbered lines.
    fn start(subscribers: usize, lines: usize, options: &[&str]) -> Self {
        Self::start_with("--until-end", subscribers, lines, options)
    }

    /// Like `start`, with the option that tells the subscribers when to exit.
    fn start_with(end: &str, subscribers: usize, lines: usize, options: &[&str]) -> Self {
        let place = Place::new();
        let wait = subscribers.to_string();
        let subscribe = |_| place.run(&["sub", "-n", "away", "lines", end]);
        let subscribers: Vec<_> = (0..subscribers).map(subscribe).collect();
        let mut command = place.command(&["pub", "-n", "away", "lines", "--wait", &wait]);
        let mut publisher = Process::start(command.args(options).stdin(Stdio::piped()));
        assert!(publisher.write("0\n"));
        subscribers[0].wait_lines(1);
        subscribers[0].signal("STOP");
        let mut stdin = publisher.take_input();
        let rest: Vec<_> = (1..lines).map(|number| number.to_string()).collect();
        let write = move || stdin.write_all(rest.join("\n").as_bytes()).expect("read");
        let input = thread::spawn(write);
        Self {
            publisher,
            subscribers,
            lines,
            input,
            _place: place,
        }
    }

    fn assert_complete(&mut self, subscriber: usize) {
        let subscriber = &mut self.subscribers[subscriber];
        subscriber.succeed(seconds(120));
        let numbers = (0..self.lines).map(|number| number.to_string());
        assert!(numbers.eq(subscriber.lines()), "lines are missing");
    }

    fn assert_nothing_is_lost(mut self) {
        let gone = format!("peer {} is gone", wait_id(&self.subscribers[0]));
        let is_noticed = |line: &str| line.contains(&gone).then_some(());
        self.publisher.wait_said(&gone, is_noticed);
        thread::sleep(ABSENCE);
        self.subscribers[0].signal("CONT");
        self.publisher.succeed(seconds(120));
        for subscriber in 0..self.subscribers.len() {
            self.assert_complete(subscriber);
        }
        self.input.join().expect("the input was written");
    }
}

// Guarantees: S1
#[test]
fn the_only_subscriber_loses_nothing_while_the_input_waits() {
    Suspended::start(1, MANY, &[]).assert_nothing_is_lost();
}

#[cfg(target_os = "linux")]
// Guarantees: S1
#[test]
fn the_only_subscriber_loses_nothing_after_the_input_has_ended() {
    Suspended::start(1, 1_000, &[]).assert_nothing_is_lost();
}

// Guarantees: S1
#[test]
fn one_of_two_subscribers_loses_nothing_within_the_resume_window() {
    Suspended::start(2, MANY, &["--resume-window", "1h"]).assert_nothing_is_lost();
}

// Guarantees: S1
#[test]
fn after_the_resume_window_the_other_subscriber_goes_on_and_both_sides_fail() {
    for lines in [1_000, MANY] {
        let mut pipe = Suspended::start(2, lines, &["--resume-window", "500ms"]);
        pipe.assert_complete(1);
        let is_warning = |line: &str| {
            (line.contains("a consumer missed items") && line.contains("lines")).then_some(())
        };
        pipe.publisher.wait_said("a warning", is_warning);
        assert_eq!(pipe.publisher.wait(seconds(60)).code(), Some(3));
        if lines == MANY {
            pipe.subscribers[0].signal("CONT");
            assert_eq!(pipe.subscribers[0].wait(seconds(60)).code(), Some(3));
        }
    }
}

// Guarantees: S1
#[test]
fn a_subscriber_that_waits_for_more_items_fails_at_the_gap() {
    let options = ["--resume-window", "6s"];
    let mut pipe = Suspended::start_with(&format!("--count={MANY}"), 2, MANY, &options);
    let warning = "a consumer has held up this producer";
    let is_warning = |line: &str| line.contains(warning).then_some(());
    pipe.publisher.wait_said(warning, is_warning);
    pipe.assert_complete(1);
    let subscriber = &mut pipe.subscribers[0];
    subscriber.signal("CONT");
    assert_eq!(subscriber.wait(seconds(60)).code(), Some(3));
    let lines = subscriber.lines();
    let numbers = (0..lines.len()).map(|number| number.to_string());
    assert!(numbers.eq(lines), "lines after the gap were printed");
}
