//! The error of the configuration builders.

/// Declares a builder's error. The types are equal but must stay distinct, because programs
/// implement `From` for several of them.
#[macro_export]
macro_rules! builder_error {
    ($name:ident) => {
        /// Why a configuration was rejected.
        #[derive(Debug, thiserror::Error)]
        #[non_exhaustive]
        pub enum $name {
            /// A required setting is missing.
            #[error("`{0}` must be initialized")]
            UninitializedField(&'static str),
            /// A setting has an invalid value.
            #[error("{0}")]
            ValidationError(String),
        }

        impl From<String> for $name {
            fn from(problem: String) -> Self {
                Self::ValidationError(problem)
            }
        }
    };
}

pub use builder_error;
