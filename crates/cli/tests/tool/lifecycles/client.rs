//! Starts a [`program`](super::program) and sends it requests.

use {
    super::{
        program::{Failure, Kind, MARK, Request, SETUP, Status},
        world::{World, until},
    },
    serde::de::DeserializeOwned,
    serde_json::json,
    std::process::Stdio,
    testkit::{Process, seconds},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    Close,
    /// Returns from `main` without calling `close()`.
    Return,
    Kill,
}

pub(super) struct Client<'w> {
    world: &'w World,
    machine: usize,
    pub(super) process: Process,
    sent: usize,
    request: String,
}

impl<'w> Client<'w> {
    /// Starts a program. `data` is the name of its data directory, if it has one.
    pub(super) fn start(world: &'w World, machine: usize, kind: &Kind, data: Option<&str>) -> Self {
        let setup = json!([kind, data.map(|name| world.path(name))]);
        let mut command = world.command(machine, std::env::current_exe().expect("this program"));
        command
            .args(["lifecycles::program::main", "--exact", "--nocapture"])
            .env(SETUP, setup.to_string())
            .stdin(Stdio::piped());
        let mut client = Self {
            world,
            machine,
            process: world.spawn(format!("#{machine} {setup}"), &mut command),
            sent: 0,
            request: String::new(),
        };
        let node = client.status().node;
        world.note(format_args!("#{machine} is node {node:.10}"));
        client
    }

    /// Starts a program and waits until its collection is online.
    pub(super) fn online(
        world: &'w World,
        machine: usize,
        kind: &Kind,
        data: Option<&str>,
    ) -> Self {
        let mut client = Self::start(world, machine, kind, data);
        client.get::<()>(&Request::Online);
        client
    }

    /// Sends a request without waiting for the reply.
    pub(super) fn send(&mut self, request: &Request) {
        let is_sent = self.process.write(&format!("{}\n", json!(request)));
        assert!(is_sent, "#{} has ended", self.machine);
        self.sent += 1;
        self.request = format!("#{} {request:?}", self.machine);
    }

    fn find_reply(&self, lines: &[String]) -> Option<String> {
        let mut replies = lines.iter().filter_map(|line| line.split_once(MARK));
        Some(replies.nth(self.sent - 1)?.1.to_owned())
    }

    pub(super) fn has_reply(&self) -> bool {
        self.find_reply(&self.process.lines()).is_some()
    }

    fn wait_reply(&self) -> String {
        let reply = self.process.wait_written(|lines| self.find_reply(lines));
        reply.unwrap_or_else(|| panic!("no reply to {}", self.request))
    }

    /// Waits for the reply to the last request, and adds it to the transcript.
    pub(super) fn reply<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        let reply = self.wait_reply();
        self.world.note(format_args!("{} -> {reply}", self.request));
        serde_json::from_str(&reply).expect("a reply")
    }

    pub(super) fn ask<T: DeserializeOwned>(&mut self, request: &Request) -> Result<T, Failure> {
        self.send(request);
        self.reply()
    }

    #[track_caller]
    pub(super) fn get<T: DeserializeOwned>(&mut self, request: &Request) -> T {
        self.ask(request).expect("the request succeeds")
    }

    /// Executes a write that must take effect.
    #[track_caller]
    pub(super) fn apply(&mut self, request: &Request) {
        assert!(self.get::<bool>(request), "{request:?} had no effect");
    }

    pub(super) fn status(&mut self) -> Status {
        self.send(&Request::Status);
        let reply: Result<_, Failure> = serde_json::from_str(&self.wait_reply()).expect("a reply");
        reply.expect("a status")
    }

    pub(super) fn wait_voters(&mut self, voters: usize) {
        until("all writers vote", || self.status().voters == voters);
    }

    pub(super) fn end(mut self, exit: Exit) {
        self.world
            .note(format_args!("#{} ends: {exit:?}", self.machine));
        match exit {
            Exit::Close => self.send(&Request::Close),
            Exit::Return => self.process.close_input(),
            Exit::Kill => return self.process.kill(),
        }
        self.process.succeed(seconds(60));
    }
}
