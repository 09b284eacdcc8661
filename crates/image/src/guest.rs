//! The guest's boot files: `/init`, the kernel modules and the script that runs the program.

use {
    super::{
        Error,
        files::{Files, Node},
        program,
    },
    std::fmt::Write as _,
};

/// Path of busybox, both in the guest and in its package.
pub(crate) const BUSYBOX: &str = "bin/busybox";

/// The program's arguments and environment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Call {
    pub(crate) arguments: Vec<String>,
    pub(crate) environment: Vec<(String, String)>,
}

/// Adds the boot files. The guest loads `modules` in the given order.
pub(crate) fn add(
    modules: Vec<(String, Vec<u8>)>,
    call: &Call,
    files: &mut Files,
) -> Result<(), Error> {
    let script = |text: &str| Node::File(text.into());
    for directory in ["dev", "etc", "proc", "root", "run", "sys", "tmp"] {
        if files.get(directory).is_none() {
            files.add_directory(directory, 0o755)?;
        }
    }
    // `/init` needs a console before it mounts `/dev`.
    files.add("dev/console", 0o600, Node::Device(5, 1))?;
    files.add("init", 0o755, script(include_str!("init.sh")))?;
    files.add("image/dhcp", 0o755, script(include_str!("dhcp.sh")))?;
    files.add("image/host", 0o644, script(include_str!("host.sh")))?;
    files.add("image/run", 0o644, script(&run(call)?))?;
    for (number, (name, module)) in modules.into_iter().enumerate() {
        let path = format!("image/modules/{number:03}-{name}.ko");
        files.add(&path, 0o644, Node::File(module))?;
    }
    Ok(())
}

fn run(call: &Call) -> Result<String, Error> {
    let mut script = "export HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin\ncd /root\n".to_owned();
    for (name, value) in &call.environment {
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        if name.is_empty()
            || name.starts_with(|c: char| c.is_ascii_digit())
            || !name.bytes().all(is_name)
        {
            return Err(Error::Setting {
                name: "with_env",
                value: name.clone(),
                expected: "the name of a variable: letters, digits and underscores",
            });
        }
        writeln!(script, "export {name}={}", quoted(value))
            .expect("writing to a String cannot fail");
    }
    write!(script, "exec /{}", program::PATH).expect("writing to a String cannot fail");
    for argument in &call.arguments {
        script.push(' ');
        script.push_str(&quoted(argument));
    }
    script.push('\n');
    Ok(script)
}

/// Quotes `text` as one literal shell word.
pub(crate) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        std::{env, fs, process::Command},
    };

    #[test]
    fn arguments_reach_the_program_verbatim() {
        let texts = ["", "a b", "it's", "$HOME `id` \\ \"x\"", "line\nline", "*"];
        let call = Call {
            arguments: texts.map(str::to_owned).into(),
            environment: vec![("ODD".into(), "'$(id)'".into())],
        };
        let script = run(&call).unwrap().replace("cd /root", "");
        let program = format!("exec /{}", program::PATH);
        let script = script.replace(&program, "printf '%s|' \"$ODD\"");
        let output = Command::new("sh").args(["-c", &script]).output().unwrap();
        let expected = format!("'$(id)'|{}|", texts.join("|"));
        assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
    }

    #[test]
    fn the_host_sets_only_its_port_and_peers() {
        let host = tempfile::tempdir().unwrap();
        let script =
            include_str!("host.sh").replace("/sys/firmware/qemu_fw_cfg/by_name/opt/mosaik", ".");
        let exported = |name: &str, value: &str| {
            let item = host.path().join(name);
            fs::create_dir(&item).unwrap();
            fs::write(item.join("raw"), value).unwrap();
            let mut shell = Command::new("sh");
            shell.env_clear().env("PATH", env::var_os("PATH").unwrap());
            shell.args(["-c", &format!("{{ {script} }} >&2; env")]);
            let output = shell.current_dir(host.path()).output().unwrap();
            fs::remove_dir_all(item).unwrap();
            let all = String::from_utf8(output.stdout).unwrap();
            let own = ["PATH=", "PWD=", "SHLVL=", "_="];
            let new = all
                .lines()
                .filter(|line| !own.iter().any(|own| line.starts_with(own)));
            new.collect::<String>()
        };
        let peers = "ab12@10.0.2.2:4433,cd@[::1]:1,ef@my-host_1.example:2";
        assert_eq!(exported("peers", peers), format!("MOSAIK_PEERS={peers}"));
        assert_eq!(exported("port", "4433"), "MOSAIK_PORT=4433");
        for name in ["LD_PRELOAD", "MOSAIK_OPEN", "MOSAIK_NETWORK_KEY", "open"] {
            assert_eq!(exported(name, "1"), "");
        }
        assert_eq!(exported("port", "a"), "");
        for value in [
            "",
            "1 A=b",
            "1\nA=b",
            "$(id)",
            "/1",
            "--help",
            "*",
            &"1".repeat(5000),
        ] {
            assert_eq!(exported("peers", value) + &exported("port", value), "");
        }
    }

    #[test]
    fn invalid_variable_names_are_refused() {
        for name in ["", "1A", "A-B", "A=B", "A;id"] {
            let call = Call {
                environment: vec![(name.into(), String::new())],
                ..Call::default()
            };
            assert!(matches!(run(&call), Err(Error::Setting { .. })), "{name:?}");
        }
    }
}
