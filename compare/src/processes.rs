//! The processes of one measurement.

use {
    crate::{
        counts::{Counter, Counts},
        job::{BEGUN, ENDED, READY, Result},
        report::Round,
        usage::Usage,
    },
    std::{
        fs::{self, File},
        path::{Path, PathBuf},
        process::{Command, Stdio},
        sync::mpsc::{Receiver, SyncSender, sync_channel},
        thread,
        time::Instant,
    },
    testkit::{ChildGuard, Namespace, for_each_line},
};

enum Event {
    Line(String),
    /// The process with this index has closed its output.
    Ended(usize),
}

struct Child {
    name: String,
    log: PathBuf,
    process: ChildGuard,
}

impl Child {
    fn last_words(&self) -> String {
        let log = fs::read_to_string(&self.log).unwrap_or_else(|error| error.to_string());
        let mut lines = log.lines().rev();
        // A panic ends with advice about backtraces.
        let last = lines.find(|line| !line.is_empty() && !line.starts_with("note: "));
        format!("{}: {}", self.name, last.unwrap_or("no message"))
    }
}

/// Processes that are killed when this value is dropped or the thread that started them ends.
pub(crate) struct Processes {
    children: Vec<Child>,
    logs: PathBuf,
    deadline: Instant,
    sender: SyncSender<Event>,
    events: Receiver<Event>,
    has_result: bool,
    counter: Option<Counter>,
}

impl Processes {
    pub(crate) fn new(logs: &Path, deadline: Instant) -> Self {
        let (sender, events) = sync_channel(16);
        Self {
            children: Vec::new(),
            logs: logs.to_owned(),
            deadline,
            sender,
            events,
            has_result: false,
            counter: None,
        }
    }

    /// Starts the program of `command` with its arguments in `namespace`.
    pub(crate) fn start(
        &mut self,
        name: &str,
        namespace: &Namespace,
        command: &Command,
    ) -> Result<()> {
        let index = self.children.len();
        let log = self.logs.join(format!("{index}.log"));
        let mut process = ChildGuard::spawn(
            namespace
                .enter()
                // The kernel kills the process even if the runner is killed first.
                .args(["setpriv", "--pdeathsig", "KILL", "--"])
                .arg(command.get_program())
                .args(command.get_args())
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .stderr(File::create(&log)?),
        );
        let output = process.stdout.take().expect("it is piped");
        let (lines, ended) = (self.sender.clone(), self.sender.clone());
        let reader = for_each_line(output, move |line| {
            // Nobody listens once the measurement is over.
            let _ = lines.send(Event::Line(line));
        });
        thread::spawn(move || (reader.join(), ended.send(Event::Ended(index))));
        let name = name.to_owned();
        self.children.push(Child { name, log, process });
        Ok(())
    }

    /// Waits until a process says that it is ready.
    pub(crate) fn ready(&mut self) -> Result<()> {
        self.printed(READY)
    }

    pub(crate) fn printed(&mut self, wanted: &str) -> Result<()> {
        self.wait(|line| (line == wanted).then_some(()))
    }

    /// Kills the first process that was started.
    pub(crate) fn kill_first(&mut self) -> Result<()> {
        self.children[0].process.kill()?;
        self.children[0].process.wait()?;
        Ok(())
    }

    /// Makes the next measurement count what the processes so far do.
    pub(crate) fn count(&mut self) -> Result<()> {
        let servers = self.children.iter().map(|child| child.process.id());
        self.counter = Some(Counter::prepare(servers.collect(), &self.logs)?);
        Ok(())
    }

    /// Waits until a process prints a result. The first `servers` processes are observed during the measurement.
    pub(crate) fn measured(&mut self, servers: usize) -> Result<Round> {
        let (mut before, mut usage, mut counts) = (Vec::new(), None, Counts::default());
        loop {
            let line = self.wait(|line| Some(line.to_owned()))?;
            let observed = self.children[..servers].iter();
            let mut now = observed.map(|child| Usage::of(child.process.id()));
            if line == BEGUN {
                before = now.by_ref().collect::<Result<_>>()?;
                self.counter.as_mut().map(Counter::start).transpose()?;
            } else if line == ENDED && servers > 0 {
                usage = Some(Usage::between(&before, &now.collect::<Result<Vec<_>>>()?));
                if let Some(counter) = self.counter.take() {
                    counts = counter.finish()?;
                }
            } else if let Ok(measured) = serde_json::from_str(&line) {
                self.has_result = true;
                return Ok(Round {
                    measured,
                    usage,
                    counts,
                    restart: None,
                });
            }
        }
    }

    /// Waits for a line that `find` accepts. Fails at the deadline, or if any process ends before the result.
    fn wait<T>(&mut self, find: impl Fn(&str) -> Option<T>) -> Result<T> {
        loop {
            let left = self.deadline.saturating_duration_since(Instant::now());
            match self.events.recv_timeout(left) {
                Ok(Event::Line(line)) => {
                    if let Some(found) = find(&line) {
                        return Ok(found);
                    }
                }
                Ok(Event::Ended(_)) if self.has_result => {}
                Ok(Event::Ended(index)) => {
                    let child = &mut self.children[index];
                    let status = child.process.wait()?;
                    return Err(format!("{} ({status})", child.last_words()).into());
                }
                Err(_) => {
                    let words: Vec<_> = self.children.iter().map(Child::last_words).collect();
                    return Err(format!("timed out ({})", words.join("; ")).into());
                }
            }
        }
    }
}
