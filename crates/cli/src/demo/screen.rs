//! Sets up the terminal for the full-screen view, reads keys, and restores the terminal.

use {
    super::{board::Board, view},
    core::fmt::Write as _,
    rustix::{
        event::{PollFd, PollFlags, Timespec, poll},
        termios::{
            LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetwinsize,
            tcsetattr,
        },
    },
    std::{
        io::{self, IsTerminal, Read, Write},
        sync::{
            Arc, Mutex, Once, PoisonError,
            atomic::{AtomicBool, Ordering},
        },
    },
    tokio::sync::mpsc,
};

/// How often the keyboard thread checks whether the screen was closed.
const POLL: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 50_000_000,
};
/// Switches to the alternate screen, clears it and hides the cursor (xterm modes 1049 and 25).
const ENTER: &str = "\x1b[?1049h\x1b[2J\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";
const DEFAULT_SIZE: (u16, u16) = (80, 24);

static SAVED_SETTINGS: Mutex<Option<Termios>> = Mutex::new(None);

/// Restores the terminal, if its settings were changed.
pub(crate) fn restore_terminal() {
    let mut taken = SAVED_SETTINGS
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    if let Some(before) = taken.take() {
        let mut out = io::stdout();
        // Errors mean that the terminal is gone, so there is nothing to restore.
        let _ = out.write_all(LEAVE.as_bytes()).and_then(|()| out.flush());
        let _ = tcsetattr(&out, OptionalActions::Flush, &before);
    }
}

/// A guard that keeps the terminal on its alternate screen until dropped.
pub(super) struct Screen {
    quit: mpsc::Receiver<()>,
    closed: Arc<AtomicBool>,
    has_colour: bool,
}

impl Screen {
    pub(super) fn open() -> io::Result<Self> {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let usual = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                restore_terminal();
                usual(panic);
            }));
        });
        let mut out = io::stdout();
        let before = tcgetattr(&out)?;
        let mut drawing = before.clone();
        // Disable line buffering and echo. Ctrl-C still works, but Ctrl-Z is disabled because it
        // would leave the shell on the alternate screen.
        drawing.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        drawing.special_codes[SpecialCodeIndex::VSUSP] = 0;
        drawing.special_codes[SpecialCodeIndex::VMIN] = 1;
        drawing.special_codes[SpecialCodeIndex::VTIME] = 0;
        *SAVED_SETTINGS
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(before);
        let (sender, quit) = mpsc::channel(1);
        let closed = Arc::new(AtomicBool::new(false));
        let screen = Self {
            quit,
            closed: Arc::clone(&closed),
            has_colour: std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty()),
        };
        tcsetattr(&out, OptionalActions::Now, &drawing)?;
        out.write_all(ENTER.as_bytes())?;
        if io::stdin().is_terminal() {
            std::thread::Builder::new()
                .name("keys".to_owned())
                .spawn(move || watch_keys(&sender, &closed))?;
        }
        Ok(screen)
    }

    pub(super) fn draw(&mut self, board: &Board) -> io::Result<()> {
        let mut out = io::stdout().lock();
        let (width, height) = match tcgetwinsize(&out) {
            Ok(size) if size.ws_col > 0 && size.ws_row > 0 => (size.ws_col, size.ws_row),
            _ => DEFAULT_SIZE,
        };
        let mut text = String::new();
        for (row, line) in view::draw(board, width.into(), height.into())
            .iter()
            .enumerate()
        {
            // Writing to memory does not fail.
            let _ = write!(text, "\x1b[{};1H", row + 1);
            line.render(&mut text, self.has_colour);
        }
        out.write_all(text.as_bytes())?;
        out.flush()
    }

    /// Resolves when the user presses a quit key. Never resolves if `screen` is `None`.
    pub(super) async fn quit(screen: Option<&mut Self>) {
        let asked = match screen {
            Some(screen) => screen.quit.recv().await,
            None => None,
        };
        if asked.is_none() {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.closed.store(true, Ordering::Relaxed);
        restore_terminal();
    }
}

/// Reports quit keys until the screen is closed or the terminal is gone.
fn watch_keys(quit: &mpsc::Sender<()>, closed: &AtomicBool) {
    let stdin = io::stdin();
    let mut keys = [0; 64];
    while !closed.load(Ordering::Relaxed) {
        let mut watched = [PollFd::new(&stdin, PollFlags::IN)];
        if !matches!(poll(&mut watched, Some(&POLL)), Ok(ready) if ready > 0) {
            continue;
        }
        let Ok(len @ 1..) = stdin.lock().read(&mut keys) else {
            return;
        };
        if means_quit(&keys[..len]) && quit.try_send(()).is_err() && quit.is_closed() {
            return;
        }
    }
}

/// Matches `q` or a lone Escape, but not escape sequences such as those of the arrow keys.
fn means_quit(keys: &[u8]) -> bool {
    keys == b"\x1b" || (keys[0] != b'\x1b' && keys.iter().any(|key| b"qQ".contains(key)))
}
