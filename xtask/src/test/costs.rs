//! Reports where a run of the tests has spent its processor time.

use {
    super::budget,
    std::{
        collections::BTreeMap,
        env, fs,
        io::Result,
        path::{Path, PathBuf},
    },
    testkit::children_time,
};

/// Names the file to which `time-rustc.sh` appends. CI sets this variable, because it builds in an earlier step.
pub(super) const COMPILE_LOG: &str = "MOSAIK_COMPILE_LOG";
/// How many crates, binaries and tests the report shows.
const SLOWEST: usize = 12;

/// A name with its processor seconds.
pub(super) type Cost = (String, f64);

pub(super) fn compile_log(root: &Path) -> PathBuf {
    env::var_os(COMPILE_LOG).map_or_else(|| root.join("target/compile-times"), PathBuf::from)
}

pub(super) struct Costs {
    compile_log: PathBuf,
    steps: Vec<Cost>,
}

impl Costs {
    pub(super) fn start(root: &Path) -> Result<Self> {
        let compile_log = compile_log(root);
        if env::var_os(COMPILE_LOG).is_none() || !compile_log.exists() {
            fs::create_dir_all(root.join("target"))?;
            fs::write(&compile_log, "")?;
        }
        Ok(Self {
            compile_log,
            steps: Vec::new(),
        })
    }

    /// Charges a step with the processes that have ended since the previous step.
    pub(super) fn end_step(&mut self, name: &str) {
        let seconds = children_time().as_secs_f64() - total(&self.steps);
        self.steps.push((name.to_owned(), seconds));
    }

    /// Prints the steps, the slowest crates and tests, and the tests that exceed their budget.
    pub(super) fn report(&self, tests: &[Cost]) -> Result<()> {
        if !cfg!(unix) {
            println!("processor time is measured only on Unix");
            return Ok(());
        }
        let log = fs::read_to_string(&self.compile_log)?;
        let tests = || tests.iter().map(|(name, seconds)| (&**name, *seconds));
        let binaries =
            tests().filter_map(|(name, seconds)| Some((name.split_once(' ')?.0, seconds)));
        println!("== processor seconds");
        print_table("steps", &self.steps);
        print_table(
            "compiling, by crate",
            &rank(log.lines().filter_map(parse_compile)),
        );
        print_table("tests, by binary", &rank(binaries));
        let tests = rank(tests());
        print_table("tests", &tests);
        for warning in budget::warnings(&tests) {
            println!("{warning}");
        }
        Ok(())
    }
}

fn total(costs: &[Cost]) -> f64 {
    costs.iter().map(|(_, seconds)| seconds).sum()
}

/// Reads a line of the compile log. bash writes the decimal separator of the user's locale.
fn parse_compile(line: &str) -> Option<(&str, f64)> {
    let mut fields = line.splitn(3, ' ');
    let mut number = || fields.next()?.replace(',', ".").parse::<f64>().ok();
    let seconds = number()? + number()?;
    Some((fields.next()?, seconds))
}

/// Adds up the seconds of each name, and puts the most expensive name first.
fn rank<'n>(costs: impl Iterator<Item = (&'n str, f64)>) -> Vec<Cost> {
    let mut sums = BTreeMap::<String, f64>::new();
    for (name, seconds) in costs {
        *sums.entry(name.to_owned()).or_default() += seconds;
    }
    let mut ranked = Vec::from_iter(sums);
    ranked.sort_by(|(_, left), (_, right)| right.total_cmp(left));
    ranked
}

fn print_table(title: &str, costs: &[Cost]) {
    if costs.is_empty() {
        return;
    }
    println!("{:7.1}  {title}", total(costs));
    let (shown, rest) = costs.split_at(SLOWEST.min(costs.len()));
    for (name, seconds) in shown {
        println!("{seconds:7.1}    {name}");
    }
    if !rest.is_empty() {
        println!("{:7.1}    {} others", total(rest), rest.len());
    }
}

#[cfg(test)]
mod tests {
    use {super::*, std::process::Command, testkit::TempDir};

    #[test]
    fn compile_times_are_added_up_and_ranked_in_any_locale() {
        let log = "1.5 0.5 a\n2,25 0,25 b (tests)\nline 10: Killed\n1 0 a\n";
        let ranked = rank(log.lines().filter_map(parse_compile));
        assert_eq!(ranked, [("a".into(), 3.0), ("b (tests)".into(), 2.5)]);
    }

    #[test]
    fn the_wrapper_logs_a_crate_and_passes_on_its_errors() {
        if !testkit::programs::has("bash") {
            return;
        }
        let directory = TempDir::new("costs");
        let output = Command::new("bash")
            .args([
                "time-rustc.sh",
                "sh",
                "-c",
                "echo error >&2; exit 3",
                "--test",
            ])
            .envs([("CARGO_PKG_NAME", "a-b"), ("CARGO_CRATE_NAME", "tool")])
            .env(COMPILE_LOG, directory.file("log"))
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(3));
        assert!(output.stderr.ends_with(b"error\n"));
        let log = fs::read_to_string(directory.file("log")).unwrap();
        assert_eq!(parse_compile(log.trim()).unwrap().0, "a-b/tool (tests)");
    }
}
