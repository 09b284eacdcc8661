//! [`Measurement`]s of a guest, and the [`MeasurementsCriteria`] that they are compared with.

use {
    super::Quote,
    crate::policy::digits,
    core::{fmt, str::FromStr},
    hex::FromHexError,
    mosaik_primitives::{Digest, UniqueId},
    serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _},
};

/// The value of a measurement register: a SHA-384 digest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Measurement([u8; 48]);

impl Measurement {
    /// Creates a measurement from the bytes of its digest.
    pub const fn new(bytes: [u8; 48]) -> Self {
        Self(bytes)
    }

    /// Parses 96 hexadecimal digits, with or without `0x` and surrounding spaces.
    ///
    /// Panics on other input, or fails to compile in a `const`. Use [`str::parse`] for run-time
    /// input.
    pub const fn hex(input: &str) -> Self {
        const fn digit(digit: u8) -> u8 {
            match digit {
                b'0'..=b'9' => digit - b'0',
                b'a'..=b'f' => digit - b'a' + 10,
                b'A'..=b'F' => digit - b'A' + 10,
                _ => panic!("a measurement consists of hexadecimal digits"),
            }
        }
        let text = digits(input);
        assert!(text.len() == 96, "a measurement has 96 hexadecimal digits");
        let mut bytes = [0; 48];
        let mut at = 0;
        while at < 48 {
            bytes[at] = digit(text[2 * at]) << 4 | digit(text[2 * at + 1]);
            at += 1;
        }
        Self(bytes)
    }

    /// Returns the bytes of the digest.
    pub const fn as_bytes(&self) -> &[u8; 48] {
        &self.0
    }
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Measurement {
    type Err = FromHexError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut bytes = [0; 48];
        hex::decode_to_slice(digits(text), &mut bytes)?;
        Ok(Self(bytes))
    }
}

impl From<[u8; 48]> for Measurement {
    fn from(bytes: [u8; 48]) -> Self {
        Self(bytes)
    }
}

impl Serialize for Measurement {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Measurement {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(|why| {
            D::Error::custom(format_args!(
                "a measurement has 96 hexadecimal digits ({why})"
            ))
        })
    }
}

/// Conversion of bytes or a hexadecimal string into a measurement.
///
/// Converting an invalid string panics, as [`Measurement::hex`] does.
pub trait IntoMeasurement {
    /// Converts this value into a measurement.
    fn into_measurement(self) -> Measurement;
}

impl IntoMeasurement for Measurement {
    fn into_measurement(self) -> Measurement {
        self
    }
}

impl IntoMeasurement for [u8; 48] {
    fn into_measurement(self) -> Measurement {
        Measurement(self)
    }
}

impl IntoMeasurement for &str {
    fn into_measurement(self) -> Measurement {
        Measurement::hex(self)
    }
}

/// The values of all measurement registers of a guest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Measurements {
    mrtd: Measurement,
    rtmr: [Measurement; 4],
}

impl Measurements {
    pub(crate) const fn new(mrtd: Measurement, rtmr: [Measurement; 4]) -> Self {
        Self { mrtd, rtmr }
    }

    /// Returns the measurements in a quote, without verifying the quote.
    pub const fn from_quote(quote: &Quote) -> Self {
        let measurements = quote.measurements();
        Self {
            mrtd: measurements.mrtd,
            rtmr: measurements.rtmr,
        }
    }

    /// Reads the measurements of the guest in which this program runs.
    pub fn local() -> Result<Self, crate::tsm::Error> {
        crate::tsm::Reader::system().measurements()
    }

    /// Returns MRTD, which measures the firmware.
    pub const fn mrtd(&self) -> Measurement {
        self.mrtd
    }

    /// Returns the RTMR with the given index. Panics if `index` is greater than 3.
    pub const fn rtmr(&self, index: usize) -> Measurement {
        self.rtmr[index]
    }

    /// Returns RTMR0, which measures the virtual machine's configuration.
    pub const fn rtmr0(&self) -> Measurement {
        self.rtmr[0]
    }

    /// Returns RTMR1, which measures the kernel.
    pub const fn rtmr1(&self) -> Measurement {
        self.rtmr[1]
    }

    /// Returns RTMR2, which measures the command line and the initramfs.
    pub const fn rtmr2(&self) -> Measurement {
        self.rtmr[2]
    }

    /// Returns RTMR3, which the application may extend.
    pub const fn rtmr3(&self) -> Measurement {
        self.rtmr[3]
    }
}

impl From<&Measurements> for Measurements {
    fn from(measurements: &Measurements) -> Self {
        measurements.clone()
    }
}

impl From<&Quote> for Measurements {
    fn from(quote: &Quote) -> Self {
        Self::from_quote(quote)
    }
}

impl From<Quote> for Measurements {
    fn from(quote: Quote) -> Self {
        Self::from_quote(&quote)
    }
}

/// Required values of measurement registers. A register left as `None` may have any value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MeasurementsCriteria {
    /// The required firmware measurement.
    pub mrtd: Option<Measurement>,
    /// The required values of RTMR0 to RTMR3, which are extended during and after boot.
    pub rtmr: [Option<Measurement>; 4],
}

impl MeasurementsCriteria {
    /// Creates criteria that constrain no register.
    pub const fn new() -> Self {
        Self {
            mrtd: None,
            rtmr: [None; 4],
        }
    }

    /// Requires this firmware measurement. Unrelated guests run the same firmware, so also require
    /// RTMR1 and RTMR2.
    #[must_use]
    pub const fn require_mrtd(mut self, mrtd: Measurement) -> Self {
        self.mrtd = Some(mrtd);
        self
    }

    /// Requires this measurement of the virtual machine's configuration.
    #[must_use]
    pub const fn require_rtmr0(mut self, rtmr: Measurement) -> Self {
        self.rtmr[0] = Some(rtmr);
        self
    }

    /// Requires this kernel measurement.
    #[must_use]
    pub const fn require_rtmr1(mut self, rtmr: Measurement) -> Self {
        self.rtmr[1] = Some(rtmr);
        self
    }

    /// Requires this measurement of the command line and the initramfs.
    #[must_use]
    pub const fn require_rtmr2(mut self, rtmr: Measurement) -> Self {
        self.rtmr[2] = Some(rtmr);
        self
    }

    /// Requires this value of RTMR3, which the application may extend.
    #[must_use]
    pub const fn require_rtmr3(mut self, rtmr: Measurement) -> Self {
        self.rtmr[3] = Some(rtmr);
        self
    }

    /// Returns whether every constrained register has its required value.
    pub fn matches(&self, measurements: &Measurements) -> bool {
        self.mismatch(measurements).is_none()
    }

    /// Returns the name and actual value of the first register that does not match.
    pub(crate) fn mismatch(
        &self,
        measurements: &Measurements,
    ) -> Option<(&'static str, Measurement)> {
        let have = measurements;
        let registers = [
            ("MRTD", self.mrtd, have.mrtd),
            ("RTMR0", self.rtmr[0], have.rtmr[0]),
            ("RTMR1", self.rtmr[1], have.rtmr[1]),
            ("RTMR2", self.rtmr[2], have.rtmr[2]),
            ("RTMR3", self.rtmr[3], have.rtmr[3]),
        ];
        let differs = |wanted: Option<Measurement>, have| wanted.is_some_and(|one| one != have);
        let mut all = registers.into_iter();
        let found = all.find(|(_, wanted, have)| differs(*wanted, *have))?;
        Some((found.0, found.2))
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::new()
    }

    /// Returns a fingerprint of these criteria.
    pub fn signature(&self) -> UniqueId {
        let mut parts = Vec::with_capacity(5 * 49);
        for wanted in [&self.mrtd].into_iter().chain(&self.rtmr) {
            match wanted {
                None => parts.push(0),
                Some(measurement) => {
                    parts.push(1);
                    parts.extend_from_slice(measurement.as_bytes());
                }
            }
        }
        Digest::from("mosaik.tdx.criteria.v1").derive(parts)
    }
}

impl From<&Measurements> for MeasurementsCriteria {
    fn from(measurements: &Measurements) -> Self {
        Self {
            mrtd: Some(measurements.mrtd),
            rtmr: measurements.rtmr.map(Some),
        }
    }
}

impl From<Measurements> for MeasurementsCriteria {
    fn from(measurements: Measurements) -> Self {
        Self::from(&measurements)
    }
}
