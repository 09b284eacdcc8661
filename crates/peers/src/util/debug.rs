//! `Debug` for types that hold callbacks, secrets or the program's own types.

/// Implements `Debug` like the derive, but shows only the listed fields and adds no bounds. Type
/// parameters are declared in brackets. `name: .method()` shows a value that is computed from `self`.
#[macro_export]
macro_rules! impl_debug {
    ($([$($parameters:tt)*])? $name:ident $(<$($argument:tt),*>)? { $($fields:tt)* }) => {
        impl<$($($parameters)*)?> core::fmt::Debug for $name $(<$($argument),*>)? {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                $crate::util::impl_debug!(@ self, f.debug_struct(stringify!($name)); $($fields)*)
            }
        }
    };
    ($([$($parameters:tt)*])? $name:ident $(<$($argument:tt),*>)? ($($field:tt)*)) => {
        impl<$($($parameters)*)?> core::fmt::Debug for $name $(<$($argument),*>)? {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.debug_tuple(stringify!($name)).field(&self $($field)*).finish()
            }
        }
    };
    (@ $this:ident, $out:expr;) => { $out.finish() };
    (@ $this:ident, $out:expr; ..) => { $out.finish_non_exhaustive() };
    (@ $this:ident, $out:expr; $field:ident $(, $($rest:tt)*)?) => {
        $crate::util::impl_debug!(@ $this, $out; $field: .$field $(, $($rest)*)?)
    };
    (@ $this:ident, $out:expr; $field:ident: $(.$part:tt $(($($none:tt)*))?)+ $(, $($rest:tt)*)?) => {
        $crate::util::impl_debug!(
            @ $this, $out.field(stringify!($field), &$this$(.$part $(($($none)*))?)+); $($($rest)*)?
        )
    };
}
pub use impl_debug;
