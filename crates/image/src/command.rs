//! Runs external commands on the host.

use {
    super::Error,
    std::{ffi::OsStr, process::Command},
};

/// Runs a command and returns its stdout. On failure, the error includes its stderr.
pub(crate) fn output(command: &mut Command) -> Result<String, Error> {
    let failed = |command: &Command, why: String| Error::Command {
        command: described(command),
        why,
    };
    let output = command.output();
    let output = output.map_err(|why| failed(command, why.to_string()))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(failed(command, format!("{}\n{why}", output.status)));
    }
    String::from_utf8(output.stdout).map_err(|why| failed(command, why.to_string()))
}

/// Formats a command for error messages, omitting apt's repetitive `-o` options.
pub(crate) fn described(command: &Command) -> String {
    let mut words = vec![command.get_program().to_string_lossy()];
    let mut arguments = command.get_args().map(OsStr::to_string_lossy);
    while let Some(word) = arguments.next() {
        if word == "-o" {
            arguments.next();
        } else {
            words.push(word);
        }
    }
    words.join(" ")
}
