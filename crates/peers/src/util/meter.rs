//! Declares a subsystem's metrics in one table. Their names and labels are part of the public API.

/// Declares a struct of metric handles, so that updates need no lookup in the registry.
///
/// A row has the field, the type, the name, the help text, and the unit unless it is `Count`. The
/// constructor takes the labels, `network` first. A row that ends in `[..1]` has only that label.
#[macro_export]
macro_rules! meter {
    ($(#[$doc:meta])* $vis:vis struct $meter:ident {
        $($field:ident: $kind:ident($name:literal, $($help:tt)+) $([$range:expr])?,)+
    }) => {
        $(#[$doc])*
        $vis struct $meter {
            $($vis $field: $crate::util::meter!(@type $kind),)+
        }

        impl $meter {
            $vis fn new(labels: &[(&'static str, String)]) -> Self {
                $crate::util::meter! { describe $meter: $($kind($name, $($help)+),)+ }
                $crate::util::metrics(|| Self {
                    $($field: $crate::util::meter!(@new $kind $name, &labels[..]$([$range])?),)+
                })
            }
        }

        $crate::util::impl_debug! { $meter {} }
    };
    // Only describes metrics, for those whose names or labels vary.
    (describe $table:ident: $($kind:ident($name:expr, $help:literal $(, $unit:ident)?),)+) => {
        $crate::util::late::describe_with(concat!(module_path!(), stringify!($table)), || {
            $($crate::util::meter!(@help $kind $name, $help $($unit)?);)+
        })
    };
    (@type ByReason) => { $crate::util::ByReason };
    (@type $kind:ident) => { ::metrics::$kind };
    (@new Counter $name:expr, $labels:expr) => { ::metrics::counter!($name, $labels) };
    (@new Gauge $name:expr, $labels:expr) => { ::metrics::gauge!($name, $labels) };
    (@new Histogram $name:expr, $labels:expr) => { ::metrics::histogram!($name, $labels) };
    (@new ByReason $name:expr, $labels:expr) => { $crate::util::ByReason::new($name, $labels[0].1.clone()) };
    (@help Gauge $name:expr, $help:literal) => { ::metrics::describe_gauge!($name, $help) };
    (@help $kind:ident $name:expr, $help:literal) => { $crate::util::meter!(@help $kind $name, $help Count) };
    (@help Histogram $name:expr, $help:literal $unit:ident) => {
        ::metrics::describe_histogram!($name, ::metrics::Unit::$unit, $help)
    };
    (@help $counter:ident $name:expr, $help:literal $unit:ident) => {
        ::metrics::describe_counter!($name, ::metrics::Unit::$unit, $help)
    };
}
pub use meter;

/// Returns a label that holds the first digits of `id`.
pub fn label(name: &'static str, id: &mosaik_primitives::Digest) -> (&'static str, String) {
    (name, mosaik_primitives::ShortFmtExt::short(id).to_string())
}
