//! Checks at startup that a program can be run, so that a typing error does not become a handler
//! that fails every call.

use {
    crate::failure::Failure,
    std::{
        env,
        ffi::{OsStr, OsString},
        fs::{self, File},
        io::Read,
        path::{self, Path, PathBuf},
    },
};

/// The most that Linux reads of a script's first line.
const SHEBANG_BYTES: u64 = 256;

/// Checks the program of a command line.
pub(crate) fn check_command(command: &[OsString]) -> Result<(), Failure> {
    let checked = command.first().map_or(Ok(()), |program| check(program));
    checked.map_err(|why| Failure::usage(format!("cannot run {why}")))
}

/// Looks `program` up as the system will for each call. The error says why it cannot be run.
fn check(program: &OsStr) -> Result<(), String> {
    let name = program.to_string_lossy();
    let is_path = name.contains(path::is_separator);
    let directories = if is_path {
        vec![PathBuf::new()]
    } else {
        search_path()
    };
    let mut refusal = None;
    for directory in directories {
        let mut file = directory.join(program);
        if cfg!(windows) && !file.is_file() {
            file.as_mut_os_string().push(".exe");
        }
        if name.is_empty() || matches!(file.try_exists(), Ok(false)) || !is_path && !file.is_file()
        {
            continue;
        }
        match check_file(&file).and_then(|()| check_interpreter(&file)) {
            Ok(()) => return Ok(()),
            Err(why) => refusal = refusal.or(Some(format!("{}: {why}", file.display()))),
        }
    }
    Err(refusal.unwrap_or_else(|| {
        let why = if is_path {
            "no such file"
        } else {
            "not found in PATH"
        };
        let hint = if Path::new(program).is_file() {
            format!("; to run the file in this directory, write ./{name}")
        } else if name.contains(char::is_whitespace) {
            "; the command runs without a shell, so give each argument separately or use `sh -c`"
                .to_owned()
        } else {
            String::new()
        };
        format!("{name:?}: {why}{hint}")
    }))
}

fn search_path() -> Vec<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    let mut directories: Vec<PathBuf> = env::split_paths(&path).collect();
    if cfg!(windows) {
        let own = env::current_exe().ok();
        directories.extend(own.as_deref().and_then(Path::parent).map(Path::to_owned));
        if let Some(system) = env::var_os("SystemRoot").map(PathBuf::from) {
            directories.extend([system.join("System32"), system]);
        }
    }
    directories
}

fn check_file(file: &Path) -> Result<(), String> {
    let metadata = fs::metadata(file).map_err(|error| error.to_string())?;
    if !metadata.is_file() {
        return Err("not a file".to_owned());
    }
    #[cfg(unix)]
    rustix::fs::access(file, rustix::fs::Access::EXEC_OK)
        .map_err(|error| format!("not executable: {error}"))?;
    Ok(())
}

/// Checks the interpreter that a script names. If it is missing, the system only reports that "no
/// such file" exists, as if the script itself were.
fn check_interpreter(script: &Path) -> Result<(), String> {
    let mut start = Vec::new();
    let read = File::open(script).and_then(|file| file.take(SHEBANG_BYTES).read_to_end(&mut start));
    // A binary can be executable without being readable.
    if read.is_err() || cfg!(windows) {
        return Ok(());
    }
    let start = String::from_utf8_lossy(&start);
    if start.starts_with("\u{feff}#!") {
        return Err("the script starts with a byte order mark; save it without one".to_owned());
    }
    let Some(line) = start.strip_prefix("#!") else {
        return Ok(());
    };
    let line = line.split_once('\n').map_or(line, |(first, _)| first);
    let line = line.trim_start_matches([' ', '\t']);
    let (interpreter, argument) = line.split_once([' ', '\t']).unwrap_or((line, ""));
    let looks_up_name = interpreter.ends_with("/env") && !argument.starts_with('-');
    if interpreter.ends_with('\r') || looks_up_name && argument.ends_with('\r') {
        return Err("the script has Windows line endings (CRLF); save it with LF".to_owned());
    }
    if interpreter.is_empty() || interpreter.contains(char::REPLACEMENT_CHARACTER) {
        return Ok(());
    }
    check_file(Path::new(interpreter))
        .map_err(|why| format!("its interpreter {interpreter}: {why}"))
}
