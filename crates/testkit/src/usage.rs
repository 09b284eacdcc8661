//! Measures the processor time of child processes.

use std::time::Duration;

/// Returns the processor time, in user and kernel mode, of all children that this process has awaited.
///
/// A child's time includes that of the children that it has awaited itself. Returns zero on other
/// systems than Unix.
#[allow(unsafe_code)]
pub fn children_time() -> Duration {
    #[cfg(unix)]
    {
        // SAFETY: zeros are a valid `rusage`, and the call only fills that struct.
        let usage = unsafe {
            let mut usage: libc::rusage = core::mem::zeroed();
            assert_eq!(libc::getrusage(libc::RUSAGE_CHILDREN, &raw mut usage), 0);
            usage
        };
        let duration =
            |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1_000);
        duration(usage.ru_utime) + duration(usage.ru_stime)
    }
    #[cfg(not(unix))]
    Duration::ZERO
}
