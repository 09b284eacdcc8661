//! Merges two diverged copies of a lock. An acquisition made on the losing copy is revoked.

use {
    super::{Carried, Form, Past, Report, Rules, Trailer},
    crate::collections::{Cx, Lease, LeaseOperation, Leases, State, leases::Name},
};

impl Rules<Self> for Lease {
    fn grants(operation: &LeaseOperation<'_>) -> bool {
        matches!(operation, LeaseOperation::Acquire { .. })
    }

    /// Passes the losing side's renewals and releases to the winning side unchanged. There, they
    /// affect only a holder that acquired the lock before the two sides diverged.
    fn carry<'a>(
        operation: LeaseOperation<'a>,
        _: Past<'a>,
    ) -> Option<Carried<LeaseOperation<'a>>> {
        Some(Carried::new(Form::Plain, operation))
    }

    /// Reports nothing, because a holder notices a revoked lock when its next renewal fails.
    fn report(_: &Self, _: LeaseOperation<'_>, _: &Trailer, _: Cx) -> Option<Report> {
        None
    }
}

/// Each named lock follows the same merge rules as a single lock.
impl Rules<Self> for Leases {
    fn grants((_, operation): &(Name, LeaseOperation<'_>)) -> bool {
        Lease::grants(operation)
    }

    fn carry<'a>(
        operation: <Self as State>::Operation<'a>,
        _: Past<'a>,
    ) -> Option<Carried<<Self as State>::Operation<'a>>> {
        Some(Carried::new(Form::Plain, operation))
    }

    fn report(_: &Self, _: (Name, LeaseOperation<'_>), _: &Trailer, _: Cx) -> Option<Report> {
        None
    }
}
