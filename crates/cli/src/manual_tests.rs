//! Checks the tool's command lines in the manual and the README against the real commands.

use {
    crate::commands::Cli,
    clap::{Command, CommandFactory},
    std::{
        fs,
        path::{Path, PathBuf},
    },
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn tool() -> Command {
    let mut tool = Cli::command();
    // Adds `--help` and the global options to the subcommands.
    tool.build();
    tool
}

/// Returns the page's inline code, and the commands of its shell blocks.
fn shell_lines(page: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for (index, part) in page.replace("\\\n", " ").split("```").enumerate() {
        if index % 2 == 0 {
            let spans = part.split('`').skip(1).step_by(2);
            lines.extend(
                spans
                    .filter(|it| it.starts_with("mosaik "))
                    .map(str::to_owned),
            );
        } else if part.starts_with("sh\n") {
            lines.extend(part.lines().map(str::to_owned));
        } else if part.starts_with("console\n") {
            let commands = part.lines().filter_map(|line| line.strip_prefix("$ "));
            lines.extend(commands.map(str::to_owned));
        }
    }
    lines
}

/// Returns the first subcommand or option in `line` that the tool does not have.
fn unknown_word(tool: &Command, line: &str) -> Option<String> {
    // Quoted text is always a value.
    let unquoted: Vec<_> = line.split('\'').step_by(2).collect();
    let line = unquoted
        .join("VALUE")
        .replace("$(", " ; ")
        .replace(')', " ; ");
    let mut current: Option<&Command> = None;
    for word in line.split_whitespace() {
        match (word, current) {
            ("#" | "cargo", _) => break,
            ("|" | "||" | "&&" | ";" | "--", _) => current = None,
            ("mosaik", _) => current = Some(tool),
            (_, Some(command)) if is_option(word) => {
                let name = word.split('=').next().unwrap();
                if !has_option(command, name) {
                    return Some(word.to_owned());
                }
            }
            (_, Some(command)) if command.has_subcommands() => {
                let is_name = word.starts_with(|c: char| c.is_ascii_lowercase());
                match command.find_subcommand(word) {
                    Some(subcommand) => current = Some(subcommand),
                    // Other words may be the values of options, or placeholders.
                    None if is_name && !takes_values(command) => return Some(word.to_owned()),
                    None => {}
                }
            }
            _ => {}
        }
    }
    None
}

fn is_option(word: &str) -> bool {
    let name = word.trim_start_matches('-');
    name.len() < word.len() && name.starts_with(|c: char| c.is_ascii_alphabetic())
}

fn takes_values(command: &Command) -> bool {
    command
        .get_arguments()
        .any(|it| it.get_action().takes_values())
}

fn has_option(command: &Command, option: &str) -> bool {
    command.get_arguments().any(|argument| {
        let aliases = argument.get_all_aliases().unwrap_or_default();
        let long = argument.get_long().into_iter().chain(aliases);
        let short = argument.get_short().map(|letter| format!("-{letter}"));
        long.map(|name| format!("--{name}"))
            .chain(short)
            .any(|known| known == option)
    })
}

#[test]
fn the_manual_uses_only_commands_and_options_that_exist() {
    let tool = tool();
    let pages = fs::read_dir(root().join("docs")).unwrap();
    let pages = pages.map(|entry| entry.unwrap().path());
    let pages = pages.filter(|path| path.extension().is_some_and(|it| it == "md"));
    let mut wrong = Vec::new();
    for page in pages.chain([root().join("README.md")]) {
        for line in shell_lines(&fs::read_to_string(&page).unwrap()) {
            if let Some(word) = unknown_word(&tool, &line) {
                wrong.push(format!("{}: {word} in `{line}`", page.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn the_manual_lists_every_command() {
    let reference = fs::read_to_string(root().join("docs/tool.md")).unwrap();
    for command in tool().get_subcommands().map(Command::get_name) {
        let is_listed = reference.contains(&format!("| `mosaik {command}"));
        assert!(
            is_listed || command == "help",
            "docs/tool.md lacks {command}"
        );
    }
}

#[test]
fn mistakes_in_a_manual_are_found() {
    let page = "Run `mosaik group stats`.\n```sh\nseq 5 | mosaik pub -n a --nett b\n\
        mosaik serve -n a b -- tr --delete x\n```\n```console\n$ mosaik sub -Z\nmosaik says\n```";
    let tool = tool();
    let lines = shell_lines(page);
    let found: Vec<_> = lines
        .iter()
        .filter_map(|line| unknown_word(&tool, line))
        .collect();
    assert_eq!(found, ["stats", "--nett", "-Z"]);
}
