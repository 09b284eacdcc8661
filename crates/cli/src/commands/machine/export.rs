//! `mosaik machine export`: writes a machine's state and tables to a file of JSON lines.

use {
    super::{Machine, types},
    crate::{failure::Failure, files::in_file, io::units, session::say},
    mosaik::dynamic::Value,
    std::{
        io::{BufWriter, Write},
        path::{Path, PathBuf},
    },
    tempfile::NamedTempFile,
};

/// A file that only its owner can read, and that appears once it is complete.
pub(super) struct Output {
    file: BufWriter<NamedTempFile>,
    path: PathBuf,
    lines: usize,
}

impl Output {
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        if path.symlink_metadata().is_ok() {
            return Err(in_file(path, "the file exists; choose a new one"));
        }
        let absolute = std::path::absolute(path).map_err(|why| in_file(path, why))?;
        let file = NamedTempFile::new_in(absolute.parent().unwrap_or(&absolute));
        Ok(Self {
            file: BufWriter::new(file.map_err(|why| in_file(path, why.kind()))?),
            path: path.to_owned(),
            lines: 0,
        })
    }

    pub(super) fn write(&mut self, line: &Value) -> Result<(), Failure> {
        self.lines += 1;
        writeln!(self.file, "{}", line.to_json()).map_err(|why| in_file(&self.path, why))
    }

    pub(super) fn finish(self) -> Result<(), Failure> {
        let Self { file, path, lines } = self;
        let file = file
            .into_inner()
            .map_err(|why| in_file(&path, why.error()))?;
        file.as_file()
            .sync_all()
            .map_err(|why| in_file(&path, why))?;
        file.persist_noclobber(&path)
            .map_err(|why| in_file(&path, why.error))?;
        say!(
            "exported {} to {}",
            units::counted(lines, "line"),
            path.display()
        );
        Ok(())
    }
}

pub(super) async fn write(machine: &Machine, mut output: Output) -> Result<(), Failure> {
    types(machine).await?;
    let mut export = machine.export();
    while let Some(line) = export.next().await? {
        output.write(&line)?;
    }
    output.finish()
}
