//! Output for people at a terminal: the full screen of `mosaik top` and `mosaik demo`, and styled
//! text that fits a width.

#[cfg(feature = "tui")]
mod screen;
pub(crate) mod text;

#[cfg(feature = "tui")]
pub(crate) use screen::{Screen, is_quit_key, restore};

use {
    ratatui_crossterm::crossterm,
    std::{env, io::IsTerminal},
};

/// The size assumed for a terminal that reports none, such as a serial console.
const DEFAULT_SIZE: (u16, u16) = (80, 24);

/// Returns whether standard output is a terminal that understands escape sequences.
pub(crate) fn is_capable() -> bool {
    std::io::stdout().is_terminal() && env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Returns whether standard output should be coloured; see <https://no-color.org>.
pub(crate) fn has_colour() -> bool {
    is_capable() && env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Returns the terminal's columns and rows.
pub(crate) fn size() -> (u16, u16) {
    match crossterm::terminal::size() {
        Ok(size @ (1.., 1..)) => size,
        _ => DEFAULT_SIZE,
    }
}
