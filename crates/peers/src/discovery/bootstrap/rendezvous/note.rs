//! [`Note`]: the file with which a node advertises itself in the rendezvous directory.

use {
    crate::{
        peer::{Life, signature::Statement, version::unix_micros},
        util::{NetworkId, PeerId},
    },
    bytes::Bytes,
    iroh::{EndpointAddr, SecretKey, Signature},
    mosaik_primitives::{
        Digest,
        codec::{self, BoundedDecodeError, Versioned},
    },
    rustix::{
        io::Errno,
        process::{Pid, test_kill_process},
    },
    serde::{Deserialize, Serialize},
    std::time::Duration,
};

/// The age at which a note is stale. Running nodes refresh their notes sooner.
pub(super) const EXPIRY: Duration = Duration::from_mins(1);

/// The content of the file through which other nodes on this machine find a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Note {
    pub(super) address: EndpointAddr,
    pub(super) life: Life,
    /// The process id, meaningful only within its PID namespace.
    pid: i32,
    pid_namespace: u64,
    /// When the note was written, microseconds since the Unix epoch.
    issued_us: u64,
}

#[derive(Serialize, Deserialize)]
struct Signed {
    note: Bytes,
    signature: Signature,
}

impl Versioned for Signed {
    const VERSION: u16 = 2;
}

#[derive(Debug, thiserror::Error)]
pub(super) enum NoteError {
    #[error("not a note: {0}")]
    Malformed(#[from] BoundedDecodeError),
    #[error("not signed by the peer in the file name")]
    Signature,
}

impl Note {
    pub(super) const MAX_BYTES: usize = 4 << 10;

    pub(super) fn new(address: EndpointAddr, life: Life) -> Self {
        Self {
            address,
            life,
            pid: rustix::process::getpid().as_raw_nonzero().get(),
            pid_namespace: pid_namespace(),
            issued_us: unix_micros(),
        }
    }

    /// Signs and encodes the note. Returns `None` if it exceeds the size limit.
    pub(super) fn encode(&self, secret: &SecretKey, network: &NetworkId) -> Option<Bytes> {
        let note = codec::try_serialize(self).expect("a note in memory always encodes");
        let digest = Digest::hash(&note);
        let signature = Statement::Note.sign(secret, network, &digest);
        let bytes = Signed { note, signature }.to_versioned();
        let bytes = bytes.expect("a note in memory always encodes");
        (bytes.len() <= Self::MAX_BYTES).then_some(bytes)
    }

    /// Decodes a note and verifies that `peer` signed it.
    pub(super) fn decode(
        bytes: &[u8],
        network: &NetworkId,
        peer: &PeerId,
    ) -> Result<Self, NoteError> {
        let signed = Signed::from_versioned(bytes, Self::MAX_BYTES)?;
        let note: Self = codec::decode_bounded(&signed.note, Self::MAX_BYTES)?;
        let digest = Digest::hash(&signed.note);
        let valid = note.address.id == *peer
            && Statement::Note.verify(&signed.signature, network, peer, &digest);
        if valid {
            Ok(note)
        } else {
            Err(NoteError::Signature)
        }
    }

    /// Returns whether the process that wrote the note has exited or stopped refreshing it.
    pub(super) fn is_stale(&self) -> bool {
        // Use the absolute difference, so that notes also expire after the clock is set back.
        let age = unix_micros().abs_diff(self.issued_us);
        u128::from(age) > EXPIRY.as_micros() || self.process_has_ended()
    }

    /// Returns whether the note was written by another process that is known to be running.
    pub(super) fn is_of_a_living_process(&self) -> bool {
        let mine = rustix::process::getpid().as_raw_nonzero().get();
        self.pid_namespace == pid_namespace() && self.pid != mine && !self.is_stale()
    }

    /// Returns the id of the process that wrote the note, if it is in this PID namespace.
    pub(super) fn pid(&self) -> Option<i32> {
        (self.pid_namespace == pid_namespace()).then_some(self.pid)
    }

    fn process_has_ended(&self) -> bool {
        let pid = Pid::from_raw(self.pid);
        self.pid_namespace == pid_namespace()
            && pid.is_none_or(|pid| test_kill_process(pid) == Err(Errno::SRCH))
    }
}

/// Fuzzes the decoding of a signed note and of its payload.
#[cfg(fuzzing)]
pub(in crate::discovery) fn fuzz(bytes: &[u8]) -> bool {
    let network = NetworkId::from("fuzz");
    let signed = Signed::from_versioned(bytes, Note::MAX_BYTES);
    let peer = SecretKey::from_bytes(&[1; 32]).public();
    let taken = Note::decode(bytes, &network, &peer);
    assert!(taken.is_err() || signed.is_ok());
    let Ok(note) = codec::decode_bounded::<Note>(bytes, Note::MAX_BYTES) else {
        return signed.is_ok();
    };
    // `is_stale` must not panic. It only checks whether a process exists, so it is safe to
    // call with an arbitrary PID.
    note.is_stale();
    let encoded = codec::try_serialize(&note).expect("a note in memory always encodes");
    let again = codec::decode_bounded::<Note>(&encoded, usize::MAX);
    assert_eq!(again.expect("an encoded note decodes"), note);
    true
}

/// Identifies the PID namespace, since containers may share the directory but not their PIDs.
fn pid_namespace() -> u64 {
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata("/proc/self/ns/pid").map_or(0, |metadata| metadata.ino())
}

crate::util::pinned::shapes!("rendezvous notes": Note, Signed);

#[cfg(test)]
mod tests {
    use super::*;

    fn secret() -> SecretKey {
        SecretKey::from_bytes(&[1; 32])
    }

    fn note() -> Note {
        let address = EndpointAddr::new(secret().public());
        Note::new(
            address.with_ip_addr(([127, 0, 0, 1], 7).into()),
            Life::begin(),
        )
    }

    #[test]
    fn note_is_valid_only_for_its_peer_and_network() {
        let network = NetworkId::from("net");
        let bytes = note().encode(&secret(), &network).unwrap();
        let decode = |network: NetworkId, secret: SecretKey| {
            Note::decode(&bytes, &network, &secret.public())
        };
        assert_eq!(decode(network, secret()).unwrap().address, note().address);
        assert!(decode(NetworkId::from("other"), secret()).is_err());
        assert!(decode(network, SecretKey::from_bytes(&[2; 32])).is_err());
        let foreign = note()
            .encode(&SecretKey::from_bytes(&[2; 32]), &network)
            .unwrap();
        assert!(Note::decode(&foreign, &network, &secret().public()).is_err());
    }

    #[test]
    fn damaged_and_oversized_notes_are_refused() {
        let network = NetworkId::from("net");
        let bytes = note().encode(&secret(), &network).unwrap();
        for at in 0..bytes.len() {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 1;
            assert!(Note::decode(&damaged, &network, &secret().public()).is_err());
        }
        let oversized = vec![0; Note::MAX_BYTES + 1];
        assert!(Note::decode(&oversized, &network, &secret().public()).is_err());
        let mut address = EndpointAddr::new(secret().public());
        for port in 1..2_000 {
            address = address.with_ip_addr(([127, 0, 0, 1], port).into());
        }
        assert!(
            Note::new(address, Life::begin())
                .encode(&secret(), &network)
                .is_none()
        );
    }

    #[test]
    fn note_is_stale_after_process_exit_or_expiry() {
        assert!(!note().is_stale());
        let mut child = std::process::Command::new("true").spawn().unwrap();
        let pid = child.id().cast_signed();
        child.wait().unwrap();
        assert!(Note { pid, ..note() }.is_stale());
        assert!(
            !Note {
                pid,
                pid_namespace: u64::MAX,
                ..note()
            }
            .is_stale()
        );
        let old = unix_micros() - EXPIRY.as_micros() as u64 - 1_000_000;
        assert!(
            Note {
                issued_us: old,
                ..note()
            }
            .is_stale()
        );
    }
}
