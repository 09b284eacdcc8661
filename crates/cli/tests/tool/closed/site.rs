//! Starts a host with its gateway, and the processes of its visitors, and reads what they report.

use {
    super::{
        Outcome, Setting, TEST, User, Visitor, host, visitor,
        ways::{ENTRY, GROUP, NETWORK, SECRET, Way},
    },
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    mosaik::discovery::SignedPeerEntry,
    std::{
        fs::File,
        io::Write,
        os::unix::{fs::OpenOptionsExt, process::CommandExt},
        process::{Command, Stdio},
    },
    testkit::{
        Process, or_skip, piped, poll, programs, seconds, test_command, until_some, without_key,
    },
};

/// The Unix user `nobody`.
const OTHER_USER: u32 = 65_534;
const ADMIN: Setting = Setting::Credentials("--admin operator");

pub(super) struct Site {
    setting: Setting,
    host: Process,
    /// The number of entries that the host has printed.
    entries: usize,
    seed: String,
    url: String,
    _gateway: Process,
    shell: Shell,
}

/// A visitor's processes, which go on trying.
pub(super) struct Visit {
    pub(super) visitor: Visitor,
    program: Process,
    tool: Process,
    /// The gateway's response with its status at the end, unless the request cannot be made here.
    response: Option<String>,
}

/// Waits for the entry with this index among a process's lines.
fn entry(process: &Process, index: usize) -> String {
    let entry = process.wait_written(|lines| {
        let mut entries = lines.iter().filter_map(|line| line.strip_prefix(ENTRY));
        entries.nth(index).map(str::to_owned)
    });
    entry.unwrap_or_else(|| panic!("no entry: {:#?}", process.said()))
}

/// Returns whether `speaker` has named `cause` together with the node that the process `other` runs.
fn blames(speaker: &Process, other: &Process, cause: &str) -> bool {
    let other: SignedPeerEntry = serde_json::from_str(&entry(other, 0)).unwrap();
    let id = other.id().fmt_short().to_string();
    speaker
        .said()
        .iter()
        .any(|line| line.contains(&id) && line.contains(cause))
}

/// Issues a file, unless that has been done, and returns its name.
fn credentials(shell: &Shell, holder: &str) -> String {
    let name = format!("{}.creds", holder.rsplit(['-', ' ']).next().unwrap());
    if !shell.0.file(&name).exists() {
        let text = shell
            .output(&format!("credentials issue root {holder}"))
            .join("\n");
        let mut options = File::options();
        let file = options.write(true).create_new(true).mode(0o600);
        file.open(shell.0.file(&name))
            .unwrap()
            .write_all(text.as_bytes())
            .unwrap();
    }
    name
}

/// Starts `command` with a setting, and with the runtime directory of the user of that name.
fn start(shell: &Shell, mut command: Command, user: &str, setting: Setting) -> Process {
    piped(without_key(&mut command))
        .stdin(Stdio::piped())
        .current_dir(shell.0.file(""))
        .env("MOSAIK_PRESET", "local")
        .env("MOSAIK_RUNTIME_DIR", shell.0.file(user));
    match setting {
        Setting::Nothing => &mut command,
        Setting::Open => command.env("MOSAIK_OPEN", "1"),
        Setting::Key(key) => command.env("MOSAIK_NETWORK_KEY", key),
        Setting::Credentials(holder) => {
            command.env("MOSAIK_CREDENTIALS_FILE", credentials(shell, holder))
        }
    };
    Process::start(&mut command)
}

impl Site {
    pub(super) fn start(setting: Setting) -> Self {
        let shell = Shell(Place::new());
        let is_secured = matches!(setting, Setting::Credentials(_));
        if is_secured {
            shell.output("credentials init root");
        }
        let mut command = test_command(None, TEST);
        command.env(host::VARIABLE, "1");
        let host = start(&shell, command, "run", setting);
        let first: SignedPeerEntry = serde_json::from_str(&entry(&host, 0)).unwrap();
        let address = first.address().ip_addrs().next().unwrap();
        let tool = |line: &str| {
            let command = shell.command(&format!("{line} -n {NETWORK}"));
            start(
                &shell,
                command,
                "run",
                if is_secured { ADMIN } else { setting },
            )
        };
        let gateway = tool("gateway --http 127.0.0.1:0");
        let mut steps = vec![
            tool(&format!("map set --role client cards ada {SECRET}")),
            tool(&format!("topic pub payments {SECRET}")),
        ];
        steps.extend(is_secured.then(|| tool("grant granted --manage *")));
        for mut step in steps {
            step.succeed(seconds(60));
        }
        let line = says(&gateway, "the HTTP API is at");
        Self {
            setting,
            host,
            entries: 1,
            seed: format!("{}@{address}", first.id()),
            url: format!(
                "http://{}/maps/cards/entries/ada",
                line.rsplit('/').next().unwrap()
            ),
            _gateway: gateway,
            shell,
        }
    }

    /// Lets a visitor start trying every way.
    pub(super) fn receive(&mut self, visitor: Visitor) -> Visit {
        let Visitor(name, user, setting, _) = visitor;
        let directory = if user == User::Same { "run" } else { name };
        assert!(self.host.write(&format!("{name}\n")));
        let host = entry(&self.host, self.entries);
        self.entries += 1;
        let mut command = test_command(None, TEST);
        command.env(visitor::VARIABLE, format!("{name} {host}"));
        let program = start(&self.shell, command, directory, setting);
        assert!(self.host.write(&format!("{name} {}\n", entry(&program, 0))));
        let line = format!(
            "map get -n {NETWORK} --role client --peer {} --timeout 1h cards ada",
            self.seed
        );
        Visit {
            visitor,
            program,
            tool: start(&self.shell, self.shell.command(&line), directory, setting),
            response: self.request(visitor),
        }
    }

    fn request(&self, Visitor(_, user, setting, _): Visitor) -> Option<String> {
        let mut curl = Command::new(or_skip("a program", programs::find("curl"))?);
        curl.args([
            "-q",
            "-sS",
            "--noproxy",
            "*",
            "-w",
            " %{http_code}",
            &self.url,
        ]);
        if let Setting::Credentials(holder) = setting {
            let line = format!("credentials token {}", credentials(&self.shell, holder));
            let token = self.shell.output(&line).concat();
            curl.args(["-H", &format!("Authorization: Bearer {token}")]);
        }
        if user == User::Other && !matches!(self.setting, Setting::Credentials(_)) {
            if !rustix::process::geteuid().is_root() {
                return None;
            }
            curl.uid(OTHER_USER).gid(OTHER_USER).current_dir("/");
        }
        Some(until_some("the gateway has found the server", || {
            let mut curl = Process::start(piped(&mut curl));
            curl.succeed(seconds(60));
            Some(curl.lines().concat()).filter(|response| !response.ends_with(" 503"))
        }))
    }

    pub(super) fn has_used(&self, visit: &Visit, way: Way) -> bool {
        match way {
            Way::Tool => visit.tool.lines().concat().contains(SECRET),
            Way::Http => visit
                .response
                .as_ref()
                .is_some_and(|response| response.contains(SECRET)),
            _ => {
                let used = way.used(visit.visitor.0);
                visit.program.lines().contains(&used) || self.host.lines().contains(&used)
            }
        }
    }

    /// Returns whether an error or a log has a refusal of this way, with `cause` in its text.
    fn has_refused(&self, visit: &Visit, way: Way, cause: &str) -> bool {
        if way == Way::Tool {
            return visit.tool.said().concat().contains(cause);
        }
        let lines = visit.program.lines();
        let object = match lines.iter().find_map(|line| line.strip_prefix(GROUP)) {
            Some(id) if way == Way::Group => id.to_owned(),
            _ => way.object(visit.visitor.0),
        };
        let outputs =
            [&visit.program, &self.host].map(|process| [process.lines(), process.said()].concat());
        let mut lines = outputs.iter().flatten();
        lines.any(|line| line.contains(&object) && line.contains(cause))
    }

    /// Waits until the visitor has used every way that it may use, and has been told why it may not use the others.
    pub(super) fn wait_for_outcome(&self, visit: &Visit) {
        let Visitor(name, user, _, outcome) = visit.visitor;
        let is_settled = |way: Way| {
            let may_use = visit.visitor.may_use(way, self.setting);
            // A wrong admission ends the wait too, and the caller reports it.
            self.has_used(visit, way)
                || match (way, outcome) {
                    (Way::Http, _) => visit.response.as_ref().is_none_or(|response| {
                        !may_use && (response.ends_with(" 401") || response.ends_with(" 403"))
                    }),
                    _ if may_use => false,
                    (Way::Discovery, Outcome::Outside(cause)) => {
                        self.has_refused(visit, way, "refused")
                            && blames(&self.host, &visit.program, cause)
                    }
                    // The tool names the first peer that refuses it, which for this user may be the gateway.
                    (Way::Tool, Outcome::Outside(cause)) if user == User::Same => {
                        self.has_refused(visit, way, cause)
                    }
                    (Way::Tool, Outcome::Outside(cause)) => blames(&visit.tool, &self.host, cause),
                    (_, Outcome::Outside(_)) => true,
                    (Way::Inspection, _) => self.has_refused(visit, way, "accepts none"),
                    _ => self.has_refused(visit, way, &format!("mosaik grant {name}")),
                }
        };
        let mut open = Way::ALL.to_vec();
        poll(seconds(60), 50, || {
            open.retain(|way| !is_settled(*way));
            open.is_empty().then_some(())
        });
        assert!(
            open.is_empty(),
            "{:?} at a host with {:?}: no outcome for {open:?}\nHTTP: {:?}\ntool: {:#?}\nvisitor: {:#?}\n{:#?}\nhost: {:#?}",
            visit.visitor,
            self.setting,
            visit.response,
            visit.tool.said(),
            std::collections::BTreeSet::from_iter(visit.program.lines()),
            visit.program.said(),
            self.host.said()
        );
    }
}
