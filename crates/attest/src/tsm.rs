//! Requests evidence from the local processor.
//!
//! Linux has one interface for all platforms, `/sys/kernel/config/tsm/report`. A program creates a
//! subdirectory there, writes 64 bytes to `inblob` and reads the signed evidence from `outblob`.
//! This requires root privileges, Linux 6.7 or newer (6.13 for CCA), and a mounted configfs. A TDX guest also
//! needs its host to run Intel's quote generation service (QGS), which signs the evidence.
//!
//! The interface exists whenever the kernel module is loaded, even without suitable hardware. In
//! that case, creating a subdirectory fails.

use {
    crate::{MAX_EVIDENCE, Platform, Refusal, tdx},
    ring::rand::{SecureRandom, SystemRandom},
    std::{
        fs,
        io::{self, Read},
        path::{Path, PathBuf},
    },
};

const SYSTEM: &str = "/sys/kernel/config/tsm/report";

/// Maximum size of the host's certificates in bytes. The kernel's own limit is 32 KiB.
const MAX_CERTIFICATES: usize = 64 << 10;

/// The usual cause when a TDX guest gets no quote.
pub(crate) const NEEDS_SERVICE: &str = "a TDX guest gets quotes only if its host connects it \
     to a running quote generation service (QGS)";

/// An error while requesting evidence.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The program does not run in a confidential virtual machine, or the kernel lacks support.
    #[error(
        "this machine does not support attestation ({0}); it takes a confidential guest with Linux 6.7 or newer (6.13 for CCA), \
         the driver tdx_guest, sev_guest or arm_cca_guest loaded, and configfs mounted at /sys/kernel/config"
    )]
    Unsupported(io::Error),
    /// The program lacks permission to request evidence.
    #[error("requesting evidence requires root ({0})")]
    NotPermitted(io::Error),
    /// The kernel reports a platform that this crate does not support.
    #[error("evidence of {0:?} is not supported")]
    UnknownPlatform(String),
    /// The machine's platform differs from the requested one.
    #[error("this machine has {0}")]
    OtherPlatform(Platform),
    /// The kernel or the hardware has failed.
    #[error("the kernel returned no evidence ({step}: {source}){}", hint(step))]
    Failed {
        /// The name of the file on which the operation failed.
        step: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The kernel returned an empty TDX quote, because the host did not produce one.
    #[error("the kernel returned an empty quote; {NEEDS_SERVICE}")]
    NoQuote,
    /// Another program wrote to the same request concurrently.
    #[error("another process modified the evidence request")]
    Disturbed,
    /// The returned evidence is malformed or too large.
    #[error("the processor's answer is unusable: {0}")]
    Unreadable(#[from] Refusal),
}

/// Depending on the kernel and the host, a missing quoting service also makes the read fail.
fn hint(step: &str) -> String {
    match step {
        "outblob" => format!("; {NEEDS_SERVICE}"),
        _ => String::new(),
    }
}

/// A provider of evidence about the calling program.
pub trait Source: Send + Sync + 'static {
    /// Returns the platform that produces the evidence.
    fn platform(&self) -> Result<Platform, Error>;

    /// Produces signed evidence that contains the guest's measurements and `report_data`. The
    /// call may block for about a second.
    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, Error>;

    /// Returns [`evidence`](Self::evidence) together with the certificates that the host supplies
    /// for it (the kernel's `auxblob`).
    ///
    /// On SEV-SNP, these are a certificate table as defined by the GHCB specification. They are
    /// unverified, and empty if the host supplies none, as is always the case on TDX and CCA.
    fn evidence_with_certificates(
        &self,
        report_data: &[u8; 64],
    ) -> Result<(Vec<u8>, Vec<u8>), Error> {
        Ok((self.evidence(report_data)?, Vec::new()))
    }
}

/// Requests attestation evidence through the kernel's TSM interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    root: PathBuf,
}

/// The directory of one request, removed on drop.
struct Request(PathBuf);

impl Drop for Request {
    fn drop(&mut self) {
        // The kernel removes the directory's files too. A failure only leaves a harmless unused
        // request behind.
        let _ = fs::remove_dir(&self.0);
    }
}

impl Request {
    fn file<T>(
        &self,
        name: &'static str,
        use_it: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T, Error> {
        use_it(&self.0.join(name)).map_err(|source| Error::Failed { step: name, source })
    }

    fn platform(&self) -> Result<Platform, Error> {
        let provider = self.file("provider", |path| fs::read_to_string(path))?;
        match provider.trim() {
            "tdx_guest" => Ok(Platform::Tdx),
            "sev_guest" => Ok(Platform::Snp),
            "arm_cca_guest" => Ok(Platform::Cca),
            other => Err(Error::UnknownPlatform(other.to_owned())),
        }
    }

    fn write(&self, name: &'static str, content: &[u8]) -> Result<(), Error> {
        self.file(name, |path| {
            let mut file = fs::OpenOptions::new().write(true).open(path)?;
            io::Write::write_all(&mut file, content)
        })
    }

    /// Reads a file of at most `limit` bytes.
    fn read(&self, name: &'static str, limit: usize) -> Result<Vec<u8>, Error> {
        let mut content = Vec::new();
        self.file(name, |path| {
            let file = fs::File::open(path)?;
            file.take(limit as u64 + 1).read_to_end(&mut content)
        })?;
        if content.len() > limit {
            return Err(Refusal::TooLarge(content.len()).into());
        }
        Ok(content)
    }

    /// Reads the kernel's count of writes to this request.
    fn generation(&self) -> Result<u64, Error> {
        let text = self.file("generation", |path| fs::read_to_string(path))?;
        text.trim().parse().map_err(|_| Error::Disturbed)
    }

    fn answer(&self, report_data: &[u8; 64]) -> Result<Answer, Error> {
        let platform = self.platform()?;
        let is_snp = platform == Platform::Snp;
        let mut generation = self.generation()?;
        if is_snp {
            // The kernel asks for level 0 by default, which fails in a guest that runs at a less
            // privileged level.
            let floor = self.file("privlevel_floor", |path| fs::read_to_string(path))?;
            self.write("privlevel", floor.trim().as_bytes())?;
            generation += 1;
        }
        self.write("inblob", report_data)?;
        generation += 1;
        let evidence = self.read("outblob", MAX_EVIDENCE)?;
        let certificates = if is_snp && self.0.join("auxblob").exists() {
            self.read("auxblob", MAX_CERTIFICATES)?
        } else {
            Vec::new()
        };
        if self.generation()? != generation {
            return Err(Error::Disturbed);
        }
        if evidence.is_empty() {
            return Err(if platform == Platform::Tdx {
                Error::NoQuote
            } else {
                Refusal::Malformed("the report is empty".to_owned()).into()
            });
        }
        Ok(Answer {
            platform,
            evidence,
            certificates,
        })
    }
}

/// The kernel's answer to one request.
#[derive(Debug)]
struct Answer {
    platform: Platform,
    evidence: Vec<u8>,
    certificates: Vec<u8>,
}

impl Default for Reader {
    fn default() -> Self {
        Self::system()
    }
}

impl Reader {
    /// Creates a reader for the default path, `/sys/kernel/config/tsm/report`.
    pub fn system() -> Self {
        Self::at(SYSTEM)
    }

    /// Creates a reader for the interface at `root`, such as a mount point in a container.
    pub fn at(root: impl Into<PathBuf>) -> Self {
        let root = root.into();
        Self {
            root: std::path::absolute(&root).unwrap_or(root),
        }
    }

    /// Reads the measurements of the local TDX guest.
    pub fn measurements(&self) -> Result<tdx::Measurements, Error> {
        let answer = self.evidence_after(&[0; 64], |_| ())?;
        match answer.platform {
            Platform::Tdx => Ok(tdx::Quote::parse(&answer.evidence)?.into()),
            other => Err(Error::OtherPlatform(other)),
        }
    }

    /// Creates a request directory and passes it to `made`, which lets tests populate it as the
    /// kernel would.
    fn request(&self, made: impl FnOnce(&Path)) -> Result<Request, Error> {
        // Process ids are not unique: containers share them, and a killed process leaves its
        // directory behind.
        let mut name = [0; 16];
        SystemRandom::new()
            .fill(&mut name)
            .map_err(|_| Error::Failed {
                step: "getrandom",
                source: io::Error::other("the system provides no randomness"),
            })?;
        let path = self.root.join(format!("mosaik-{}", hex::encode(name)));
        fs::create_dir(&path).map_err(|why| match why.kind() {
            io::ErrorKind::PermissionDenied => Error::NotPermitted(why),
            _ => Error::Unsupported(why),
        })?;
        made(&path);
        Ok(Request(path))
    }

    fn evidence_after(
        &self,
        report_data: &[u8; 64],
        made: impl FnOnce(&Path),
    ) -> Result<Answer, Error> {
        self.request(made)?.answer(report_data)
    }
}

impl Source for Reader {
    fn platform(&self) -> Result<Platform, Error> {
        self.request(|_| ())?.platform()
    }

    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, Error> {
        Ok(self.evidence_after(report_data, |_| ())?.evidence)
    }

    fn evidence_with_certificates(
        &self,
        report_data: &[u8; 64],
    ) -> Result<(Vec<u8>, Vec<u8>), Error> {
        let answer = self.evidence_after(report_data, |_| ())?;
        Ok((answer.evidence, answer.certificates))
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        rustix::fs::{CWD, FileType, Mode, mknodat},
        std::thread,
    };

    /// A mock of the kernel's interface for one request. Reading `outblob` computes the response
    /// from `inblob`.
    struct Kernel {
        root: tempfile::TempDir,
        provider: &'static str,
        /// The number of writes by other programs.
        foreign_writes: u64,
        /// The lowest privilege level of an SEV-SNP guest, if this is one.
        floor: Option<u8>,
        certificates: Option<Vec<u8>>,
    }

    impl Kernel {
        fn new(name: &str) -> Self {
            let root = tempfile::TempDir::with_prefix(name).unwrap();
            Self {
                root,
                provider: "tdx_guest\n",
                foreign_writes: 0,
                floor: None,
                certificates: None,
            }
        }

        fn answer(
            &self,
            data: &[u8; 64],
            answer: impl Fn(Vec<u8>) -> Vec<u8> + Send + 'static,
        ) -> Result<Answer, Error> {
            let (mut writes, floor) = (self.foreign_writes + 1, self.floor);
            let mut kernel = None;
            let answered = Reader::at(self.root.path()).evidence_after(data, |request| {
                fs::write(request.join("provider"), self.provider).unwrap();
                fs::write(request.join("generation"), "0\n").unwrap();
                fs::write(request.join("inblob"), "").unwrap();
                if let Some(floor) = floor {
                    fs::write(request.join("provider"), "sev_guest\n").unwrap();
                    fs::write(request.join("privlevel_floor"), format!("{floor}\n")).unwrap();
                    fs::write(request.join("privlevel"), "").unwrap();
                }
                if let Some(certificates) = &self.certificates {
                    fs::write(request.join("auxblob"), certificates).unwrap();
                }
                let outblob = request.join("outblob");
                mknodat(CWD, &outblob, FileType::Fifo, Mode::from_raw_mode(0o600), 0).unwrap();
                let request = request.to_owned();
                kernel = Some(thread::spawn(move || {
                    // Opening the FIFO blocks until the reader opens it too.
                    let mut pipe = fs::OpenOptions::new().write(true).open(outblob).unwrap();
                    let asked = fs::read(request.join("inblob")).unwrap();
                    if let Some(floor) = floor {
                        let level = fs::read_to_string(request.join("privlevel")).unwrap();
                        assert_eq!(level, floor.to_string());
                        writes += 1;
                    }
                    fs::write(request.join("generation"), writes.to_string()).unwrap();
                    // The write fails if the reader reaches its size limit and closes the pipe.
                    let _ = io::Write::write_all(&mut pipe, &answer(asked));
                }));
            });
            kernel.unwrap().join().unwrap();
            answered
        }
    }

    #[test]
    fn evidence_requests_follow_the_kernel_interface() {
        let kernel = Kernel::new("good");
        let answer = kernel.answer(&[7; 64], |asked| asked.repeat(2)).unwrap();
        assert_eq!(
            (answer.platform, answer.evidence),
            (Platform::Tdx, vec![7; 128])
        );
    }

    #[test]
    fn snp_reports_come_from_the_guests_level_with_the_hosts_certificates() {
        let mut kernel = Kernel::new("snp");
        for (floor, certificates) in [(0, None), (1, Some(vec![])), (2, Some(vec![9; 32 << 10]))] {
            (kernel.floor, kernel.certificates) = (Some(floor), certificates.clone());
            let answer = kernel.answer(&[7; 64], |asked| asked).unwrap();
            assert_eq!(
                (answer.platform, answer.evidence),
                (Platform::Snp, vec![7; 64])
            );
            assert_eq!(answer.certificates, certificates.unwrap_or_default());
        }
        kernel.certificates = Some(vec![9; MAX_CERTIFICATES + 1]);
        let refused = kernel.answer(&[7; 64], |asked| asked).unwrap_err();
        assert!(matches!(refused, Error::Unreadable(Refusal::TooLarge(_))));
    }

    #[test]
    fn a_realm_gets_its_token_without_levels_or_certificates() {
        let mut kernel = Kernel::new("cca");
        kernel.provider = "arm_cca_guest\n";
        let answer = kernel.answer(&[7; 64], |asked| asked).unwrap();
        assert_eq!(
            (answer.platform, answer.evidence),
            (Platform::Cca, vec![7; 64])
        );
    }

    #[test]
    fn a_missing_quote_names_the_hosts_service() {
        let kernel = Kernel::new("empty");
        let empty = kernel.answer(&[7; 64], |_| Vec::new()).unwrap_err();
        assert!(matches!(empty, Error::NoQuote), "{empty}");
        let failed = Error::Failed {
            step: "outblob",
            source: io::ErrorKind::TimedOut.into(),
        };
        let unparsed = tdx::Quote::parse(&[]).unwrap_err().into();
        for why in [empty, failed, unparsed] {
            assert!(
                why.to_string().contains("quote generation service"),
                "{why}"
            );
        }
    }

    #[test]
    fn requests_left_by_a_process_with_the_same_id_are_no_obstacle() {
        let kernel = Kernel::new("stale");
        for number in 0..100 {
            let name = format!("mosaik-{}-{number}", std::process::id());
            fs::create_dir(kernel.root.path().join(name)).unwrap();
        }
        let reader = Reader::at(kernel.root.path());
        let [first, second] = [(); 2].map(|()| reader.request(|_| ()).unwrap());
        assert_ne!(first.0, second.0);
    }

    #[test]
    fn answers_to_another_request_are_refused() {
        let mut kernel = Kernel::new("disturbed");
        kernel.foreign_writes = 1;
        for floor in [None, Some(0)] {
            kernel.floor = floor;
            let refused = kernel.answer(&[7; 64], |asked| asked).unwrap_err();
            assert!(matches!(refused, Error::Disturbed), "{refused}");
        }
    }

    #[test]
    fn oversized_evidence_is_refused() {
        let kernel = Kernel::new("endless");
        let refused = kernel
            .answer(&[7; 64], |_| vec![0; 10 * MAX_EVIDENCE])
            .unwrap_err();
        assert!(
            matches!(refused, Error::Unreadable(Refusal::TooLarge(_))),
            "{refused}"
        );
    }

    #[test]
    fn missing_or_unknown_hardware_is_reported() {
        let refused = Reader::at("/nowhere").platform().unwrap_err();
        assert!(matches!(refused, Error::Unsupported(_)), "{refused}");
        let text = refused.to_string();
        assert!(
            text.contains("Linux 6.7") && text.contains("configfs"),
            "{text}"
        );
        let kernel = Kernel::new("other");
        let refused = Reader::at(kernel.root.path()).evidence_after(&[0; 64], |request| {
            fs::write(request.join("provider"), "abacus\n").unwrap();
        });
        let refused = refused.unwrap_err();
        assert!(
            matches!(&refused, Error::UnknownPlatform(name) if name == "abacus"),
            "{refused}"
        );
    }
}
