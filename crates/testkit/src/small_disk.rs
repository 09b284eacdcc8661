//! A small file system in a private mount namespace, for tests that fill a disk.

use {
    crate::{TempDir, or_skip, programs, test_command},
    std::{fs::OpenOptions, io::Write, path::Path, process::Command},
};

/// Runs `test` of the current binary in a process that has `variable` in its environment, and whose
/// temporary directory is a file system of the given size. Skips if namespaces are unavailable.
pub fn run_test(test: &str, mebibytes: u32, variable: (&str, &str)) {
    if !programs::has("unshare") || !programs::has("mount") {
        return;
    }
    let (own, runtime) = (TempDir::new("full"), TempDir::new("run"));
    let script = format!("mount -t tmpfs -o size={mebibytes}m none \"$TMPDIR\" && exec \"$@\"");
    let unshare = || {
        let mut command = Command::new("unshare");
        command
            .args(["--user", "--map-root-user", "--mount"])
            .args(["sh", "-c", &script, "sh"])
            // The process is root in its namespace, and would otherwise create the real root's directory.
            .env("MOSAIK_RUNTIME_DIR", runtime.path())
            .env("TMPDIR", own.path());
        command
    };
    let mounted = match unshare().arg("true").output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        Err(error) => Err(error.to_string()),
    };
    if or_skip("user and mount namespaces", mounted).is_none() {
        return;
    }
    let mut command = test_command(Some(unshare()), test);
    let status = command.env(variable.0, variable.1).status();
    assert!(status.expect("unshare runs").success());
}

/// Extends the file `filler` until its disk is full, and returns its size.
pub fn fill(filler: &Path) -> u64 {
    let file = OpenOptions::new().append(true).create(true).open(filler);
    let mut file = file.expect("opened");
    while file.write_all(&[1; 4_096]).is_ok() {}
    file.metadata().expect("known").len()
}

/// Shortens the file `filler` by up to `bytes`.
pub fn free(filler: &Path, bytes: u64) {
    let file = OpenOptions::new().write(true).open(filler).expect("opened");
    let len = file.metadata().expect("known").len();
    file.set_len(len.saturating_sub(bytes)).expect("cut");
}
