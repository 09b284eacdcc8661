//! Tests `mosaik top`, the text of `mosaik inspect` and the demo's view in a real terminal.

use {
    crate::{
        planted::{PROBLEMS, Planted},
        tool::Place,
    },
    std::{
        fs, io,
        path::PathBuf,
        process::Command,
        time::{Duration, Instant},
    },
    testkit::{or_skip, seconds},
};

/// A shell in a terminal of 80 by 24 cells, on a tmux server of its own.
struct Terminal<'p> {
    place: &'p Place,
    socket: PathBuf,
}

impl<'p> Terminal<'p> {
    /// Returns `None` if the test must be skipped because tmux is missing.
    fn open(place: &'p Place) -> Option<Self> {
        or_skip("a terminal", testkit::programs::find("tmux"))?;
        let socket = place.file("tmux");
        let terminal = Self { place, socket };
        terminal.tmux(&["new-session", "-d", "-x", "80", "-y", "24", "sh", "-i"]);
        terminal.tmux(&["select-pane", "-T", "untouched"]);
        Some(terminal)
    }

    fn try_tmux(&self, args: &[&str]) -> io::Result<std::process::Output> {
        let tool = self.place.command(&[]);
        let mut tmux = Command::new("tmux");
        for (name, value) in tool.get_envs() {
            match value {
                Some(value) => tmux.env(name, value),
                None => tmux.env_remove(name),
            };
        }
        tmux.env("MOSAIK", tool.get_program())
            .env("PLACE", self.place.file(""))
            .env_remove("NO_COLOR")
            .env_remove("ENV")
            .args(["-u", "-f", "/dev/null", "-S"])
            .arg(&self.socket)
            .args(args)
            .output()
    }

    fn tmux(&self, args: &[&str]) -> String {
        let output = self.try_tmux(args).expect("tmux runs");
        assert!(output.status.success(), "{args:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Runs the tool with the variables `environment`, and records its process id and the
    /// terminal's settings before and after.
    fn start(&self, environment: &str, args: &str) {
        let script = format!(
            r#"stty -g > "$PLACE/before"
            printf '\033[H\033[2J'
            {environment} sh -c 'echo $$ > "$PLACE/pid"; exec "$MOSAIK" {args}'
            code=$?
            stty -g > "$PLACE/after"
            echo "{args} exited with $code""#
        );
        fs::write(self.place.file("script"), script).expect("writable");
        self.press(&[r#"sh "$PLACE/script""#, "Enter"]);
    }

    fn press(&self, keys: &[&str]) {
        self.tmux(&[&["send-keys"], keys].concat());
    }

    fn variable(&self, format: &str) -> String {
        let value = self.tmux(&["display-message", "-p", format]);
        value.trim().to_owned()
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.place.file(file)).expect("written by the script")
    }

    /// Sends a signal to the tool. Returns `false` if the tool has exited.
    fn signal(&self, name: &str) -> bool {
        let kill = format!("kill -{name} {}", self.read("pid"));
        let output = Command::new("sh").args(["-c", &kill]).output();
        output.expect("a shell").status.success()
    }

    /// Waits until `is_ready` accepts the screen, and returns the screen.
    #[track_caller]
    fn wait(&self, what: &str, is_ready: impl Fn(&str) -> bool) -> String {
        let deadline = Instant::now() + seconds(60);
        loop {
            let screen = self.tmux(&["capture-pane", "-p"]);
            if is_ready(&screen) {
                return screen;
            }
            assert!(Instant::now() < deadline, "waited for {what}:\n{screen}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    #[track_caller]
    fn wait_for(&self, text: &str) -> String {
        self.wait(text, |screen| screen.contains(text))
    }

    /// Waits until the tool has exited with code 0, and asserts that the terminal is as before.
    #[track_caller]
    fn assert_restored(&self, args: &str) {
        self.wait_for(&format!("{args} exited with 0"));
        assert_eq!(self.read("after"), self.read("before"));
        let state = self.variable("#{alternate_on} #{cursor_flag} #{pane_title}");
        assert_eq!(state, "0 1 untouched");
    }

    fn has_colour(&self) -> bool {
        let screen = self.tmux(&["capture-pane", "-p", "-e"]);
        (1..=8).any(|colour| screen.contains(&format!("\u{1b}[3{colour}")))
    }
}

impl Drop for Terminal<'_> {
    fn drop(&mut self) {
        // This fails if the test has already ended the server.
        let _ = self.try_tmux(&["kill-server"]);
    }
}

fn shows_all_problems(screen: &str) -> bool {
    let shows = |(kind, subject)| screen.contains(&format!("{kind}: {subject} - "));
    PROBLEMS.into_iter().all(shows) && screen.contains("(on billing)")
}

#[test]
fn top_and_inspect_show_five_planted_problems_on_the_first_screen() {
    let place = Place::new();
    let Some(terminal) = Terminal::open(&place) else {
        return;
    };
    let _network = Planted::start(&place);
    terminal.start("", "top");
    terminal.wait("all problems", shows_all_problems);
    assert!(terminal.has_colour());
    terminal.press(&["/", "hung", "Enter", "Enter"]);
    terminal.wait("the details", |screen| {
        screen.contains("REMEDY") && screen.contains("checkout")
    });
    terminal.press(&[
        "Enter", "/", "BSpace", "BSpace", "BSpace", "BSpace", "Enter",
    ]);
    terminal.press(&["Right"]);
    terminal.wait_for("UPTIME");
    for (key, heading) in [
        ("Tab", "RTT"),
        ("4", "BYTES/S"),
        ("5", "P99"),
        ("6", "VOTERS"),
        ("7", "EXPIRES"),
    ] {
        terminal.press(&[key]);
        terminal.wait_for(heading);
    }
    terminal.press(&["2", "/", "onerror", "Enter", "Enter"]);
    terminal.wait("the hostile name", |screen| {
        screen.contains("<img src=x onerror=alert(1)>") && screen.contains("]0;owned")
    });
    terminal.press(&["q"]);
    terminal.assert_restored("top");

    terminal.start("", "inspect");
    terminal.assert_restored("inspect");
    let history = terminal.tmux(&["capture-pane", "-p", "-S", "-"]);
    let rows = history.lines().skip_while(|row| !row.contains(" errors"));
    let first: Vec<&str> = rows.take(24).collect();
    assert!(shows_all_problems(&first.join("\n")), "{history}");
    assert!(history.contains("<img src=x"), "{history}");
}

#[test]
fn full_screen_views_restore_the_terminal_however_they_end() {
    let place = Place::new();
    let Some(terminal) = Terminal::open(&place) else {
        return;
    };
    for key in ["Escape", "C-c"] {
        terminal.start("", "top");
        terminal.wait_for("MOSAIK_RUNTIME_DIR");
        terminal.press(&[key]);
        terminal.assert_restored("top");
    }
    for signal in ["TERM", "HUP"] {
        terminal.start("NO_COLOR=1", "top");
        terminal.wait_for("no nodes found");
        assert!(!terminal.has_colour());
        assert!(terminal.signal(signal));
        terminal.assert_restored("top");
    }
    let demo = "demo --nodes 2 --seconds 600 --rate 100";
    terminal.start("", demo);
    terminal.wait("a stream of readings", |screen| {
        screen.contains("all know each other") && screen.contains('█')
    });
    terminal.press(&["q"]);
    terminal.assert_restored(demo);
}

#[test]
fn top_follows_the_size_of_its_terminal_and_ends_with_it() {
    let place = Place::new();
    let Some(terminal) = Terminal::open(&place) else {
        return;
    };
    // SIGHUP is ignored, as under `nohup`, so the tool itself must notice that the terminal is gone.
    terminal.start("trap '' HUP;", "top");
    terminal.wait_for("no nodes found");
    for (columns, rows) in [(10, 2), (100, 30)] {
        let size = [columns, rows].map(|cells: usize| cells.to_string());
        terminal.tmux(&["resize-window", "-x", &size[0], "-y", &size[1]]);
        terminal.wait("the new size", |screen| match rows {
            2 => screen.starts_with("no nodes …"),
            _ => screen
                .lines()
                .nth(rows - 1)
                .is_some_and(|row| row.starts_with("q quit")),
        });
    }
    terminal.tmux(&["kill-server"]);
    let deadline = Instant::now() + seconds(10);
    while !place.file("after").exists() {
        if Instant::now() > deadline {
            terminal.signal("KILL");
            panic!("top outlived its terminal");
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn top_without_a_terminal_points_to_inspect() {
    let place = Place::new();
    let mut top = place.run(&["top"]);
    assert_eq!(top.wait(seconds(10)).code(), Some(1));
    assert!(
        top.said().concat().contains("`mosaik inspect`"),
        "{:?}",
        top.said()
    );
    assert!(top.lines().is_empty(), "{:?}", top.lines());
}
