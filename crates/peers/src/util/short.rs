//! Short forms of values for logs: ten hexadecimal characters of their id.

/// Implements `ShowShort` for each type and for references to it.
macro_rules! show_short {
    ($($type:ty: |$value:ident, $f:ident| $show:expr;)*) => { $(
        impl mosaik_primitives::ShowShort for $type {
            fn show_short(&self, $f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                let $value = self;
                $show
            }
        }

        impl mosaik_primitives::ShowShort for &$type {
            fn show_short(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                <$type as mosaik_primitives::ShowShort>::show_short(self, f)
            }
        }
    )* };
}

pub(crate) use show_short;
