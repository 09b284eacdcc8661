//! `cargo xtask platforms`: cross-compiles for aarch64 Linux and for Windows, and runs the results under
//! QEMU and Wine. `docs/internals/testing.md` lists the tools that this needs.

use {
    crate::{
        cargo::{call, stdout},
        library, soak, test,
    },
    std::{
        env, fs,
        io::{Error, Result},
        path::{Path, PathBuf},
        process::Command,
    },
};

/// The tests that run unless the user names others. The tool's tests cannot start an emulated tool.
const TESTS: [&str; 7] = [
    "mosaik/integration streams::",
    "mosaik/integration functions::",
    "mosaik/integration groups::",
    "mosaik/mosaik streams::",
    "mosaik/mosaik functions::",
    "mosaik/mosaik groups::",
    "storage/",
];
const CLUSTER_TEST: &str = "servers::platforms::";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Platform {
    Arm,
    Windows,
}

impl Platform {
    const ALL: [Self; 2] = [Self::Arm, Self::Windows];

    fn name(self) -> &'static str {
        match self {
            Self::Arm => "arm",
            Self::Windows => "windows",
        }
    }

    fn target(self) -> &'static str {
        match self {
            Self::Arm => "aarch64-unknown-linux-gnu",
            Self::Windows => "x86_64-pc-windows-msvc",
        }
    }

    /// The programs that build and run for this platform, each with its package in Debian.
    fn programs(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Arm => &[
                (
                    "aarch64-linux-gnu-gcc",
                    "gcc-aarch64-linux-gnu and libc6-dev-arm64-cross",
                ),
                ("qemu-aarch64-static", "qemu-user-static"),
            ],
            Self::Windows => &[
                (MINGW_GCC, "gcc-mingw-w64-x86-64-win32"),
                ("lld-link", "lld"),
                ("llvm-lib", "llvm"),
                ("wine", "wine and wine64"),
            ],
        }
    }

    fn check_tools(self) -> Result<()> {
        for (program, package) in self.programs() {
            if testkit::programs::on_path(program).is_none() {
                return Err(Error::other(format!(
                    "`{program}` is not on PATH; install {package}"
                )));
            }
        }
        let (rustc, target) = (
            env::var_os("RUSTC").unwrap_or("rustc".into()),
            self.target(),
        );
        let libraries =
            stdout(Command::new(rustc).args(["--print=target-libdir", "--target", target]))?;
        if Path::new(libraries.trim_end()).is_dir() {
            return Ok(());
        }
        Err(Error::other(format!(
            "Rust's standard library for {target} is missing; run `rustup target add {target}`, \
             or set RUSTC to a compiler that has it"
        )))
    }
}

const MINGW_GCC: &str = "x86_64-w64-mingw32-gcc";

/// A platform whose tools are set up in a directory below `target`.
struct Toolchain {
    platform: Platform,
    root: PathBuf,
    directory: PathBuf,
}

impl Toolchain {
    fn new(root: &Path, platform: Platform) -> Result<Self> {
        platform.check_tools()?;
        let root = root.canonicalize()?;
        let directory = root.join("target/platforms").join(platform.name());
        fs::create_dir_all(&directory)?;
        let toolchain = Self {
            platform,
            root,
            directory,
        };
        match platform {
            Platform::Arm => write_script(
                &toolchain.emulator(),
                "exec qemu-aarch64-static -L /usr/aarch64-linux-gnu \"$@\"",
            )?,
            Platform::Windows => toolchain.set_up_wine()?,
        }
        let tool = match platform {
            Platform::Arm => "mosaik",
            Platform::Windows => "mosaik.exe",
        };
        let script = format!(
            "exec \"${{0%/*}}/run\" \"${{0%/*}}/../{}/debug/{tool}\" \"$@\"",
            platform.target()
        );
        write_script(&toolchain.tool(), &script)?;
        Ok(toolchain)
    }

    /// A script that runs the platform's program in its arguments.
    fn emulator(&self) -> PathBuf {
        self.directory.join("run")
    }

    /// A script that runs the platform's build of the tool.
    fn tool(&self) -> PathBuf {
        self.directory.join("mosaik")
    }

    fn set_up_wine(&self) -> Result<()> {
        // Without these libraries, Wine does not offer to download its .NET and its browser.
        let script = "export WINEPREFIX=\"${0%/*}/wine\" WINEDEBUG=-all WINEDLLOVERRIDES='mscoree=;mshtml='\n\
                      export WINEPATH=\"${0%/*}\" LD_PRELOAD=\"${0%/*}/times.so\"\n\
                      exec wine \"$@\"";
        write_script(&self.emulator(), script)?;
        call(
            Command::new("cc")
                .args(["-shared", "-fPIC", "-o"])
                .arg(self.directory.join("times.so"))
                .arg(self.root.join("xtask/wine-times.c")),
        )?;
        // Rust names import libraries as Microsoft's linker does.
        let libraries = self.directory.join("lib");
        fs::create_dir_all(&libraries)?;
        let kernel = mingw_file("libkernel32.a")?;
        for entry in fs::read_dir(kernel.with_file_name(""))? {
            let path = entry?.path();
            let name = path
                .file_name()
                .and_then(|name| name.to_str()?.strip_prefix("lib")?.strip_suffix(".a"));
            if let Some(name) = name {
                fs::copy(&path, libraries.join(format!("{name}.lib")))?;
            }
        }
        // MinGW's C runtime has these functions itself, so an empty archive is enough.
        fs::write(libraries.join("legacy_stdio_definitions.lib"), "!<arch>\n")?;
        // Wine 8 lacks the library from which Rust takes random numbers, but has an equivalent function.
        call(
            Command::new("lld-link")
                .current_dir(&self.directory)
                .args([
                    "/dll",
                    "/noentry",
                    "/machine:x64",
                    "/out:bcryptprimitives.dll",
                ])
                .arg("/export:ProcessPrng=advapi32.SystemFunction036")
                .arg(kernel),
        )
    }

    /// Returns the command that builds the tool, and the tests of the library and the store.
    fn build(&self) -> Command {
        let target = self.platform.target();
        let mut build = test::tuned(&self.root, "build");
        build
            .args([
                "--keep-going",
                "--bins",
                "--tests",
                "--target",
                target,
                "--target-dir=target/platforms",
            ])
            .args(library::packages().flat_map(|package| ["--package", package]))
            .args(["--package=mosaik-storage", "--package=mosaik-cli"]);
        let suffix = target.replace('-', "_");
        let linker = format!("CARGO_TARGET_{}_LINKER", suffix.to_uppercase());
        match self.platform {
            Platform::Arm => build.env(linker, "aarch64-linux-gnu-gcc"),
            Platform::Windows => build
                .env(linker, self.root.join("xtask/link-windows.sh"))
                .env("MOSAIK_WINDOWS_LIBRARIES", self.directory.join("lib"))
                .env(format!("CC_{suffix}"), MINGW_GCC)
                .env(format!("AR_{suffix}"), "llvm-lib"),
        };
        build
    }

    fn run_tests(&self, filters: &[&str]) -> Result<()> {
        test::run_emulated(&mut self.build(), &self.emulator(), filters)
    }
}

fn mingw_file(name: &str) -> Result<PathBuf> {
    let path = stdout(Command::new(MINGW_GCC).arg(format!("-print-file-name={name}")))?;
    fs::canonicalize(path.trim_end())
        .map_err(|error| Error::other(format!("MinGW's {name}: {error}")))
}

fn write_script(path: &Path, body: &str) -> Result<()> {
    fs::write(path, format!("#!/bin/sh\n{body}\n"))?;
    call(Command::new("chmod").arg("+x").arg(path))
}

/// Runs one server of each platform in a cluster.
fn cluster(root: &Path) -> Result<()> {
    let mut tools = Vec::new();
    for platform in Platform::ALL {
        let toolchain = Toolchain::new(root, platform)?;
        call(&mut toolchain.build())?;
        tools.push(toolchain.tool());
    }
    call(
        soak::extend_timeouts(&mut test::cargo_test(root))
            .args(["--test=tool", "--", "--nocapture", CLUSTER_TEST])
            .env(
                "MOSAIK_OTHER_TOOLS",
                env::join_paths(tools).map_err(Error::other)?,
            ),
    )
}

pub(crate) fn run(root: &Path, arguments: &[&str]) -> Result<()> {
    let [part, filters @ ..] = arguments else {
        return ["arm", "windows", "cluster"]
            .into_iter()
            .try_for_each(|part| run(root, &[part]));
    };
    match Platform::ALL
        .into_iter()
        .find(|platform| platform.name() == *part)
    {
        Some(platform) => Toolchain::new(root, platform)?.run_tests(if filters.is_empty() {
            &TESTS
        } else {
            filters
        }),
        None if arguments == ["cluster"] => cluster(root),
        None => Err(Error::other(
            "expected `arm [FILTER...]`, `windows [FILTER...]` or `cluster`",
        )),
    }
}
