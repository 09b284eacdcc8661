//! The name of a user's program, which replaces `mosaik` in help, messages and logs.

use {
    clap::Command,
    std::{borrow::Cow, path::Path, sync::OnceLock},
};

static NAME: OnceLock<String> = OnceLock::new();

/// Names the program after the file by which it was started.
pub(super) fn take_from(path: &Path) {
    if let Some(stem) = path.file_stem().and_then(|stem| stem.to_str()) {
        NAME.get_or_init(|| stem.to_owned());
    }
}

pub(crate) fn get() -> &'static str {
    NAME.get().map_or("mosaik", String::as_str)
}

/// Renames the tool in the commands that a message quotes.
pub(crate) fn in_message(message: &[u8]) -> Cow<'_, [u8]> {
    match (NAME.get(), str::from_utf8(message)) {
        (Some(name), Ok(text)) => text
            .replace("`mosaik ", &format!("`{name} "))
            .into_bytes()
            .into(),
        _ => message.into(),
    }
}

/// Renames the tool in the examples of `command` and its subcommands.
pub(crate) fn in_help(mut command: Command) -> Command {
    let Some(name) = NAME.get() else {
        return command;
    };
    if let Some(help) = command.get_after_help().map(ToString::to_string) {
        // A shell finds a completion script by the name of its file.
        let help = match command.get_name() {
            "completions" => help.replace("mosaik", name),
            _ => help.replace("mosaik ", &format!("{name} ")),
        };
        command = command.after_help(help);
    }
    command.mut_subcommands(in_help)
}
