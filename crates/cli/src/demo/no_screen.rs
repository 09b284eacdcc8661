//! Replaces `screen` on systems without termios, where the demo always prints plain lines.

use {super::board::Board, std::io};

/// Does nothing, because the terminal's settings are never changed.
pub(crate) const fn restore_terminal() {}

pub(super) enum Screen {}

impl Screen {
    pub(super) fn open() -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn draw(&mut self, _: &Board) -> io::Result<()> {
        match *self {}
    }

    pub(super) async fn quit(_: Option<&mut Self>) {
        std::future::pending::<()>().await;
    }
}
