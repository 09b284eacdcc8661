//! `zipnet demo`: runs a deployment as separate processes, with the commands that operators use.

use {
    crate::{
        Failure,
        init::{Init, Window},
    },
    core::time::Duration,
    mosaik_toolkit::process::spawn_attended,
    std::{
        collections::BTreeSet,
        io::Write,
        path::Path,
        process::Child,
        sync::mpsc::{Receiver, sync_channel},
        thread,
    },
};

const CLIENTS: usize = 8;
const MESSAGES_PER_STAGE: usize = 2;
const LINE_TIMEOUT: Duration = Duration::from_mins(2);

/// A role's process. It is killed on drop, and exits by itself if the demo is killed.
struct Process {
    child: Child,
    lines: Receiver<String>,
}

impl Process {
    fn start(directory: &Path, arguments: &str) -> Result<Self, Failure> {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(directory.join("log"))?;
        let arguments = arguments.split(' ').chain(["--preset", "local"]);
        let (sender, lines) = sync_channel(1000);
        let child = spawn_attended(
            |command| command.args(arguments).current_dir(directory).stderr(log),
            move |line| line.is_some_and(|line| sender.send(line).is_ok()),
        )?;
        Ok(Self { child, lines })
    }

    /// Closes the input, on which the process stops as it does after SIGTERM.
    fn stop(mut self) -> Result<(), Failure> {
        drop(self.child.stdin.take());
        Ok(self.child.wait().map(drop)?)
    }

    fn line(&self) -> Result<String, Failure> {
        let line = self.lines.recv_timeout(LINE_TIMEOUT);
        line.map_err(|why| format!("no output from process {}: {why}", self.child.id()).into())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(why) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("zipnet: cannot kill process {}: {why}", self.child.id());
        }
    }
}

/// The clients, the reader, and what has passed between them.
struct Traffic {
    clients: Vec<Process>,
    reader: Process,
    sent: BTreeSet<String>,
    read: Vec<String>,
}

impl Traffic {
    fn send(&mut self) -> Result<(), Failure> {
        for client in &mut self.clients {
            for _ in 0..MESSAGES_PER_STAGE {
                let message = format!(
                    "transaction {}",
                    hex::encode(&mosaik::Digest::random().as_bytes()[..6])
                );
                writeln!(client.child.stdin.as_mut().ok_or("no input")?, "{message}")?;
                self.sent.insert(message);
            }
        }
        Ok(())
    }

    /// Prints messages until the reader has `count` of them.
    fn read_until(&mut self, count: usize) -> Result<(), Failure> {
        while self.read.len() < count {
            let line = self.reader.line()?;
            let [_, round, slot, message] = line.split('\t').collect::<Vec<_>>()[..] else {
                return Err(format!("unexpected output: {line}").into());
            };
            println!("  round {round:>2}, slot {slot}: {message}");
            self.read.push(message.to_owned());
        }
        Ok(())
    }

    /// Sends messages, and runs `fault` while some of them are still on their way.
    fn stage(&mut self, fault: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
        self.send()?;
        self.read_until(self.read.len() + 1)?;
        fault()?;
        self.read_until(self.sent.len())
    }
}

pub(crate) fn run() -> Result<(), Failure> {
    let directory = tempfile::tempdir()?;
    play(directory.path()).inspect_err(|_| {
        match std::fs::read_to_string(directory.path().join("log")) {
            Ok(log) => eprint!("{log}"),
            Err(why) => eprintln!("zipnet: cannot read the processes' log: {why}"),
        }
    })
}

fn play(directory: &Path) -> Result<(), Failure> {
    let init = Init {
        name: "demo".parse()?,
        dir: directory.to_owned(),
        servers: 3,
        window: Window::Interactive,
        message_size: 240,
        gated: false,
        open: true,
        network: format!("zipnet-demo-{}", std::process::id()).parse()?,
    };
    init.write()?;
    println!(
        "Starting 3 servers, 2 aggregators, {CLIENTS} clients and a reader, each as a process."
    );
    let start = |arguments: &str| Process::start(directory, arguments);
    let server = |number: u8| start(&format!("server --key server-{number}.key"));
    let mut servers = vec![server(1)?, server(2)?, server(3)?];
    let aggregator = || start("aggregator --key aggregator.key");
    let mut aggregators = vec![aggregator()?, aggregator()?];
    let mut traffic = Traffic {
        clients: (0..CLIENTS)
            .map(|_| start("submit"))
            .collect::<Result<_, _>>()?,
        reader: start("read --from 0 --meta")?,
        sent: BTreeSet::new(),
        read: Vec::new(),
    };

    println!("Each client sends {MESSAGES_PER_STAGE} messages. The reader sees no senders:");
    traffic.stage(|| Ok(()))?;
    traffic.stage(|| {
        println!("Killing an aggregator. The clients use the other one.");
        aggregators.pop();
        Ok(())
    })?;
    traffic.stage(|| {
        println!("Stopping a server. Rounds pause, because every server's pads are needed.");
        servers.pop().ok_or("no server")?.stop()?;
        thread::sleep(Duration::from_secs(3));
        println!(
            "Restarting it. The clients register again, and resend what nobody can have read."
        );
        servers.push(server(3)?);
        Ok(())
    })?;

    let total = traffic.sent.len();
    for client in &traffic.clients {
        for _ in 0..total / CLIENTS {
            let receipt = client.line()?;
            if !receipt.contains(" landed in ") {
                return Err(format!("unexpected receipt: {receipt}").into());
            }
        }
    }
    let late = start("read --from 0")?;
    let again = (0..total)
        .map(|_| late.line())
        .collect::<Result<Vec<_>, _>>()?;
    if again != traffic.read || again.into_iter().collect::<BTreeSet<_>>() != traffic.sent {
        return Err("the readers did not get every message once, in one order".into());
    }
    println!("All {total} messages arrived once. A second reader got them in the same order.");
    Ok(())
}
