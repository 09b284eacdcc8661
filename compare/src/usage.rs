//! What a server process has used, as Linux accounts for it.

use {crate::job::Result, std::fs};

/// `/proc` counts processor time in hundredths of a second on every architecture that Rust supports.
const TICK_US: f64 = 10_000.0;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) processor_us: f64,
    /// The size of the pages that the process has made dirty. A page counts again once it has been synced.
    pub(crate) written_bytes: f64,
    pub(crate) resident_bytes: f64,
}

impl Usage {
    pub(crate) fn of(process: u32) -> Result<Self> {
        let read = |file| fs::read_to_string(format!("/proc/{process}/{file}"));
        let field = |file, name: &str| -> Result<f64> {
            let text = read(file)?;
            let line = text.lines().find_map(|line| line.strip_prefix(name));
            let number = line.and_then(|line| line.split_whitespace().next());
            Ok(number
                .ok_or_else(|| format!("/proc has no {name}"))?
                .parse()?)
        };
        let stat = read("stat")?;
        // The program's name, in parentheses, may contain spaces.
        let (_, fields) = stat.rsplit_once(") ").ok_or("malformed /proc/PID/stat")?;
        let ticks = fields.split(' ').skip(11).take(2).map(str::parse::<f64>);
        Ok(Self {
            processor_us: ticks.sum::<std::result::Result<f64, _>>()? * TICK_US,
            written_bytes: field("io", "write_bytes:")?,
            resident_bytes: field("status", "VmRSS:")? * 1_024.0,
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
