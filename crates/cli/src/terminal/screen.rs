//! [`Screen`]: sets up the terminal for a full-screen view, reads keys, and restores the terminal.

use {
    core::time::Duration,
    ratatui::{
        Terminal, TerminalOptions, Viewport,
        backend::CrosstermBackend,
        buffer::Buffer,
        crossterm::{
            cursor::Show,
            event::{self, Event, KeyCode, KeyEvent, KeyModifiers},
            execute,
            terminal::{
                Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode,
                enable_raw_mode,
            },
        },
        layout::Rect,
        style::Color,
    },
    std::{
        io::{self, Write},
        sync::{
            Once,
            atomic::{AtomicBool, Ordering},
        },
    },
    tokio::sync::mpsc,
};

/// How often the keyboard thread checks whether the screen was closed.
const POLL: Duration = Duration::from_millis(50);
const QUEUED_EVENTS: usize = 64;

static IS_OPEN: AtomicBool = AtomicBool::new(false);

/// Restores the terminal, if a [`Screen`] is open.
pub(crate) fn restore() {
    if IS_OPEN.swap(false, Ordering::SeqCst) {
        // Errors mean that the terminal is gone, so there is nothing to restore.
        let _ = execute!(io::stdout(), Show, LeaveAlternateScreen);
        let _ = disable_raw_mode();
    }
}

/// A guard that keeps the terminal on its alternate screen until it is dropped or a thread panics.
pub(crate) struct Screen {
    terminal: Terminal<CrosstermBackend<FrameWriter>>,
    events: mpsc::Receiver<Event>,
    has_colour: bool,
}

impl Screen {
    pub(crate) fn open() -> io::Result<Self> {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let usual = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                restore();
                usual(panic);
            }));
        });
        // The viewport is fixed, because ratatui would draw nothing if the terminal has no size.
        let viewport = Viewport::Fixed(area());
        let backend = CrosstermBackend::new(FrameWriter::default());
        let (sender, events) = mpsc::channel(QUEUED_EVENTS);
        let screen = Self {
            terminal: Terminal::with_options(backend, TerminalOptions { viewport })?,
            events,
            has_colour: super::has_colour(),
        };
        IS_OPEN.store(true, Ordering::SeqCst);
        execute!(io::stdout(), EnterAlternateScreen, Clear(ClearType::All))?;
        // A process without a controlling terminal has no keyboard, but can still draw.
        if enable_raw_mode().is_ok() {
            std::thread::Builder::new()
                .name("keys".to_owned())
                .spawn(move || read_events(&sender))?;
        }
        Ok(screen)
    }

    /// Shows the frame that `render` draws into an empty buffer of the terminal's size.
    pub(crate) fn draw(&mut self, render: impl FnOnce(&mut Buffer)) -> io::Result<()> {
        if !IS_OPEN.load(Ordering::SeqCst) {
            return Err(io::Error::other("the view was closed by a panic"));
        }
        let area = area();
        if area != self.terminal.get_frame().area() {
            self.terminal.resize(area)?;
        }
        self.terminal.draw(|frame| {
            let buffer = frame.buffer_mut();
            render(buffer);
            // With NO_COLOR, crossterm turns each change of colour into a reset of all attributes,
            // which would erase the highlight of a selected row.
            if !self.has_colour {
                for cell in &mut buffer.content {
                    cell.set_fg(Color::Reset).set_bg(Color::Reset);
                }
            }
        })?;
        Ok(())
    }

    /// Waits for a key press, or returns `None` when the terminal was resized. Cancel safe.
    pub(crate) async fn key(&mut self) -> Option<KeyEvent> {
        match self.events.recv().await {
            Some(event) => event.as_key_event(),
            None => std::future::pending().await,
        }
    }

    /// Returns whether more input is waiting, in which case a frame would be outdated at once.
    pub(crate) fn has_input(&self) -> bool {
        !self.events.is_empty()
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        restore();
    }
}

/// Matches `q`, Escape and Ctrl-C.
pub(crate) fn is_quit_key(key: KeyEvent) -> bool {
    matches!(key.code, KeyCode::Char('q' | 'Q') | KeyCode::Esc) || is_interrupt(key)
}

fn is_interrupt(key: KeyEvent) -> bool {
    key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL)
}

fn area() -> Rect {
    let (width, height) = super::size();
    Rect::new(0, 0, width, height)
}

/// Forwards key presses and resizes until the screen is closed.
///
/// crossterm retries forever if the terminal hangs up. A command that opens a screen must therefore
/// end when [`reader_left`](crate::io::output::reader_left) resolves.
fn read_events(events: &mpsc::Sender<Event>) {
    while !events.is_closed() {
        let event = match event::poll(POLL).and_then(|ready| ready.then(event::read).transpose()) {
            Ok(Some(event)) if event.is_key_press() || matches!(event, Event::Resize(..)) => event,
            Ok(_) => continue,
            // The keyboard is gone. Signals still end the command.
            Err(_) => return,
        };
        // Raw mode turns Ctrl-C into a key. Raise the signal, so that a second Ctrl-C ends a slow
        // shutdown as it does in every other command.
        #[cfg(unix)]
        if event.as_key_event().is_some_and(is_interrupt) {
            use rustix::process::{Signal, getpid, kill_process};
            // A process may always signal itself.
            let _ = kill_process(getpid(), Signal::INT);
        }
        if events.blocking_send(event).is_err() {
            return;
        }
    }
}

/// Writes each frame in one piece, and discards output once the terminal is restored. ratatui
/// writes when it is dropped, and would panic while reporting that a closed terminal failed.
#[derive(Default)]
struct FrameWriter(Vec<u8>);

impl Write for FrameWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        let frame = core::mem::take(&mut self.0);
        let mut out = io::stdout().lock();
        if IS_OPEN.load(Ordering::SeqCst) {
            out.write_all(&frame)?;
            out.flush()?;
        }
        Ok(())
    }
}
