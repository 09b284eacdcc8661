//! [`Envelope`]: adds a cluster's stamp to the messages that 0.6.0 knows.
//!
//! A new field would make both sides decode by name. That fails here, because a shape takes an enum's tuple variants of one
//! length for the same. An envelope has no shape, so its content is decoded by position.

use {
    bytes::{Bytes, BytesMut},
    mosaik_primitives::{Datum, datum::Audience},
    mosaik_state::cluster::Stamp,
    serde::{Serialize, de::DeserializeOwned},
};

/// No bare message starts like this, so 0.6.0 refuses a stamped call without running it.
const MARKER: [u8; 4] = [0xff; 4];

#[derive(Clone)]
pub(crate) enum Envelope<T> {
    /// To or from a node of 0.6.0.
    Bare(T),
    Stamped(Option<Stamp>, T),
}

impl<T> Envelope<T> {
    pub(crate) const fn message(&self) -> &T {
        match self {
            Self::Bare(message) | Self::Stamped(_, message) => message,
        }
    }

    pub(crate) fn open(self) -> (Option<Stamp>, T) {
        match self {
            Self::Bare(message) => (None, message),
            Self::Stamped(stamp, message) => (stamp, message),
        }
    }
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Datum for Envelope<T> {
    type DecodeError = postcard::Error;
    type EncodeError = postcard::Error;

    fn encode(&self) -> postcard::Result<Bytes> {
        match self {
            Self::Bare(message) => message.encoded_for(Audience::SameType),
            Self::Stamped(stamp, message) => {
                let mut bytes =
                    postcard::to_extend(&(MARKER, stamp), BytesMut::with_capacity(128))?;
                message.encode_for(Audience::SameType, &mut bytes)?;
                Ok(bytes.freeze())
            }
        }
    }

    fn decode(bytes: &[u8]) -> postcard::Result<Self> {
        let Some(rest) = bytes.strip_prefix(&MARKER) else {
            return T::decode(bytes).map(Self::Bare);
        };
        let (stamp, rest) = postcard::take_from_bytes(rest)?;
        Ok(Self::Stamped(stamp, T::decode(rest)?))
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::topics::wire::{Call, Reply, Request},
    };

    #[test]
    fn released_nodes_read_bare_messages_and_refuse_stamped_ones() {
        fn check<T: Serialize + DeserializeOwned + Send + Clone + 'static>(message: &T) {
            let released = message.encode().unwrap();
            assert_eq!(Envelope::Bare(message.clone()).encode().unwrap(), released);
            assert!(matches!(
                Envelope::<T>::decode(&released),
                Ok(Envelope::Bare(_))
            ));
            for stamp in [None, mosaik_state::cluster::Trust::new(Some(7)).seen()] {
                let bytes = Envelope::Stamped(stamp, message.clone()).encode().unwrap();
                assert!(T::decode(&bytes).is_err());
                assert!(
                    matches!(Envelope::<T>::decode(&bytes), Ok(Envelope::Stamped(found, _)) if found == stamp)
                );
            }
        }
        check(&Call {
            topic: "x".repeat(255),
            types: 0,
            request: Request::List,
        });
        check(&Reply::default());
    }
}
