//! Shows the board on the full screen.

pub(crate) use crate::terminal::restore as restore_terminal;

use {
    super::{board::Board, view},
    crate::terminal::{self, is_quit_key},
    std::io,
};

/// A guard that keeps the terminal on its alternate screen until dropped.
pub(super) struct Screen(terminal::Screen);

impl Screen {
    pub(super) fn open() -> io::Result<Self> {
        terminal::Screen::open().map(Self)
    }

    pub(super) fn draw(&mut self, board: &Board) -> io::Result<()> {
        self.0.draw(|buffer| view::draw(board, buffer))
    }

    /// Resolves when the user presses a quit key. Never resolves if `screen` is `None`.
    pub(super) async fn quit(screen: Option<&mut Self>) {
        match screen {
            Some(screen) => while !screen.0.key().await.is_some_and(is_quit_key) {},
            None => std::future::pending().await,
        }
    }
}
