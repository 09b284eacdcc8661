//! Requests evidence from the local processor.
//!
//! Linux has one interface for all platforms, `/sys/kernel/config/tsm/report`. A program creates a
//! subdirectory there, writes 64 bytes to `inblob` and reads the signed evidence from `outblob`.
//! This requires root privileges.
//!
//! The interface exists whenever the kernel module is loaded, even without suitable hardware. In
//! that case, creating a subdirectory fails.

use {
    crate::{MAX_EVIDENCE, Platform, Refusal, tdx},
    std::{
        fs,
        io::{self, Read},
        path::{Path, PathBuf},
        process,
        sync::atomic::{AtomicU64, Ordering},
    },
};

const SYSTEM: &str = "/sys/kernel/config/tsm/report";

/// An error while requesting evidence.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The program does not run in a confidential virtual machine, or the kernel lacks support.
    #[error("this machine does not support attestation ({0})")]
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
    #[error("the kernel returned no evidence ({step}: {source})")]
    Failed {
        /// The name of the file on which the operation failed.
        step: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// Another program wrote to the same request concurrently.
    #[error("another process modified the evidence request")]
    Disturbed,
    /// The returned evidence is malformed or too large.
    #[error("the processor's answer is unusable: {0}")]
    Unreadable(#[from] Refusal),
}

/// A provider of evidence about the calling program.
pub trait Source: Send + Sync + 'static {
    /// Returns the platform that produces the evidence.
    fn platform(&self) -> Result<Platform, Error>;

    /// Produces signed evidence that contains the guest's measurements and `report_data`. The
    /// call may block for about a second.
    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, Error>;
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
            other => Err(Error::UnknownPlatform(other.to_owned())),
        }
    }

    /// Reads the kernel's count of writes to this request.
    fn generation(&self) -> Result<u64, Error> {
        let text = self.file("generation", |path| fs::read_to_string(path))?;
        text.trim().parse().map_err(|_| Error::Disturbed)
    }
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
        Self { root: root.into() }
    }

    /// Reads the measurements of the local TDX guest.
    pub fn measurements(&self) -> Result<tdx::Measurements, Error> {
        match self.evidence_after(&[0; 64], |_| ())? {
            (Platform::Tdx, quote) => Ok(tdx::Quote::parse(&quote)?.into()),
            (other, _) => Err(Error::OtherPlatform(other)),
        }
    }

    /// Creates a request directory and passes it to `made`, which lets tests populate it as the
    /// kernel would.
    fn request(&self, made: impl FnOnce(&Path)) -> Result<Request, Error> {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let path = self.root.join(format!("mosaik-{}-{number}", process::id()));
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
    ) -> Result<(Platform, Vec<u8>), Error> {
        let request = self.request(made)?;
        let platform = request.platform()?;
        let before = request.generation()?;
        request.file("inblob", |path| {
            let mut file = fs::OpenOptions::new().write(true).open(path)?;
            io::Write::write_all(&mut file, report_data)
        })?;
        let evidence = request.file("outblob", |path| {
            let mut evidence = Vec::new();
            let limit = MAX_EVIDENCE as u64 + 1;
            fs::File::open(path)?
                .take(limit)
                .read_to_end(&mut evidence)?;
            Ok(evidence)
        })?;
        if request.generation()? != before + 1 {
            return Err(Error::Disturbed);
        }
        if evidence.len() > MAX_EVIDENCE {
            return Err(Refusal::TooLarge(evidence.len()).into());
        }
        Ok((platform, evidence))
    }
}

impl Source for Reader {
    fn platform(&self) -> Result<Platform, Error> {
        self.request(|_| ())?.platform()
    }

    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, Error> {
        self.evidence_after(report_data, |_| ())
            .map(|(_, evidence)| evidence)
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
        writes: u64,
    }

    impl Kernel {
        fn new(name: &str) -> Self {
            let root = tempfile::TempDir::with_prefix(name).unwrap();
            Self { root, writes: 1 }
        }

        fn answer(
            &self,
            data: &[u8; 64],
            answer: impl Fn(Vec<u8>) -> Vec<u8> + Send + 'static,
        ) -> Result<(Platform, Vec<u8>), Error> {
            let writes = self.writes;
            let mut kernel = None;
            let answered = Reader::at(self.root.path()).evidence_after(data, |request| {
                fs::write(request.join("provider"), "tdx_guest\n").unwrap();
                fs::write(request.join("generation"), "0\n").unwrap();
                fs::write(request.join("inblob"), "").unwrap();
                let outblob = request.join("outblob");
                mknodat(CWD, &outblob, FileType::Fifo, Mode::from_raw_mode(0o600), 0).unwrap();
                let request = request.to_owned();
                kernel = Some(thread::spawn(move || {
                    // Opening the FIFO blocks until the reader opens it too.
                    let mut pipe = fs::OpenOptions::new().write(true).open(outblob).unwrap();
                    let asked = fs::read(request.join("inblob")).unwrap();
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
        let (platform, evidence) = kernel.answer(&[7; 64], |asked| asked.repeat(2)).unwrap();
        assert_eq!((platform, evidence), (Platform::Tdx, vec![7; 128]));
    }

    #[test]
    fn answers_to_another_request_are_refused() {
        let mut kernel = Kernel::new("disturbed");
        kernel.writes = 2;
        let refused = kernel.answer(&[7; 64], |asked| asked).unwrap_err();
        assert!(matches!(refused, Error::Disturbed), "{refused}");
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
