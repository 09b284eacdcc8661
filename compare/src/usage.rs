//! What a server process has used, as Linux accounts for it.

use {
    crate::job::Result,
    std::{fs, path::Path},
};

/// `/proc` counts processor time in hundredths of a second on every architecture that Rust supports.
const TICK_US: f64 = 10_000.0;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) processor_us: f64,
    /// The size of the pages that the process has made dirty. A page counts again once it has been synced.
    pub(crate) written_bytes: f64,
    pub(crate) resident_bytes: f64,
}

/// Returns the number after `name` in a file of `/proc`.
pub(crate) fn field(file: &Path, name: &str) -> Result<f64> {
    let text = fs::read_to_string(file)?;
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|line| line.split_whitespace().next());
    Ok(number
        .ok_or_else(|| format!("/proc has no {name}"))?
        .parse()?)
}

/// Returns the fields of `/proc/PID/stat` from the process's state on. Those that are no numbers are zero.
pub(crate) fn stat(process: u32) -> Result<Vec<f64>> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The program's name, in parentheses, may contain spaces.
    let (_, fields) = stat.rsplit_once(") ").ok_or("malformed /proc/PID/stat")?;
    let fields = fields.split(' ').map(|field| field.parse().unwrap_or(0.0));
    Ok(fields.collect())
}

impl Usage {
    pub(crate) fn of(process: u32) -> Result<Self> {
        let (files, stat) = (Path::new("/proc").join(process.to_string()), stat(process)?);
        Ok(Self {
            processor_us: (stat[11] + stat[12]) * TICK_US,
            written_bytes: field(&files.join("io"), "write_bytes:")?,
            resident_bytes: field(&files.join("status"), "VmRSS:")? * 1_024.0,
        })
    }

    /// Returns the mean of what servers have used between two times, and the memory of the largest.
    pub(crate) fn between(before: &[Self], after: &[Self]) -> Self {
        let mean = |of: fn(&Self) -> f64| {
            let used = after.iter().zip(before).map(|(a, b)| of(a) - of(b));
            used.sum::<f64>() / after.len() as f64
        };
        Self {
            processor_us: mean(|it| it.processor_us),
            written_bytes: mean(|it| it.written_bytes),
            resident_bytes: after.iter().map(|it| it.resident_bytes).fold(0.0, f64::max),
        }
    }
}
