//! [`Screen`]: the demo's full-screen view, which a build without the feature `tui` cannot open.

#[cfg(feature = "tui")]
use crate::terminal;
use {super::board::Board, std::io};

#[cfg(feature = "tui")]
pub(super) struct Screen(terminal::Screen);

#[cfg(feature = "tui")]
impl Screen {
    pub(super) fn open() -> io::Result<Self> {
        terminal::Screen::open().map(Self)
    }

    pub(super) fn draw(&mut self, board: &Board) -> io::Result<()> {
        self.0.draw(|buffer| super::view::draw(board, buffer))
    }

    /// Resolves when the user presses a quit key.
    pub(super) async fn quit(&mut self) {
        while !self.0.key().await.is_some_and(terminal::is_quit_key) {}
    }
}

#[cfg(not(feature = "tui"))]
pub(super) enum Screen {}

#[cfg(not(feature = "tui"))]
impl Screen {
    pub(super) fn open() -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn draw(&mut self, _: &Board) -> io::Result<()> {
        match *self {}
    }

    pub(super) fn quit(&mut self) -> core::future::Pending<()> {
        match *self {}
    }
}
