//! `mosaik top`: a live view of running nodes in the terminal.
//!
//! `state` holds what the user has chosen and handles keys, and `view` draws it.

mod state;
mod view;

use {
    crate::{
        failure::Failure,
        inspection::{Overview, SourceArgs, Watcher},
        io::output,
        session::interrupted,
        terminal::{self, Screen},
    },
    core::{convert::Infallible, pin::pin},
    state::State,
    tokio::sync::mpsc,
};

pub(crate) const HELP: &str = "\
Keys:
  Left, Right, Tab, 0-9    choose a tab
  Up, Down, j, k           select a row; also PageUp, PageDown, Home and End
  Enter                    show the selected row in full, with the remedy for a problem
  /                        show only the rows that contain the words you type
  p, Space                 pause or resume
  Esc                      close the details, clear the filter, or quit
  q, Ctrl-C                quit

For scripts, use `mosaik inspect`.";

#[derive(Debug, clap::Args)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    source: SourceArgs,
}

pub(crate) async fn run(args: TopArgs) -> Result<(), Failure> {
    if !terminal::is_capable() {
        return Err(Failure::new(
            "top needs a terminal with cursor control. Use `mosaik inspect` or `mosaik inspect \
             --watch` instead",
        ));
    }
    let mut watcher = args.source.watch().await?;
    let (sender, overviews) = mpsc::channel(1);
    let outcome = tokio::select! {
        outcome = show(overviews) => outcome,
        never = feed(&mut watcher, &sender) => match never {},
    };
    watcher.close().await;
    outcome
}

/// Collects overviews independently of the keyboard, so that neither delays the other.
async fn feed(watcher: &mut Watcher, overviews: &mpsc::Sender<Overview>) -> Infallible {
    loop {
        // Sending fails only after the view has ended, which also ends this loop.
        let _ = overviews.send(watcher.next().await).await;
    }
}

/// Runs the view until the user quits. Restores the terminal before returning.
async fn show(mut overviews: mpsc::Receiver<Overview>) -> Result<(), Failure> {
    let mut screen = Screen::open()?;
    let mut state = State::default();
    let mut hangup = pin!(output::reader_left());
    loop {
        if !screen.has_input() {
            screen.draw(|buffer| view::draw(&mut state, buffer))?;
        }
        tokio::select! {
            Some(overview) = overviews.recv() => state.update(overview),
            key = screen.key() => {
                if key.is_some_and(|key| state.press(key).is_break()) {
                    return Ok(());
                }
            }
            () = &mut hangup => return Ok(()),
            () = interrupted() => return Ok(()),
        }
    }
}
