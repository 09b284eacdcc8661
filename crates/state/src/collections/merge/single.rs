//! Merges cells by turning each write of the losing side into a compare-exchange.

use {
    super::{Carried, Form, Past, Report, Rules, Trailer},
    crate::collections::{Cx, Item, Raw, Single, SingleOperation, single::Kind},
};

/// Returns the cell's value after the operation succeeds.
const fn result<'a>(operation: &SingleOperation<'a>) -> Option<Raw<'a>> {
    match *operation {
        SingleOperation::Clear => None,
        SingleOperation::Write(value) => Some(value),
        SingleOperation::Exchange { new, .. } => new,
    }
}

impl<K: Kind> Rules<Self> for Single<K> {
    fn carry<'a>(
        operation: SingleOperation<'a>,
        past: Past<'a>,
    ) -> Option<Carried<SingleOperation<'a>>> {
        match (&operation, past.found) {
            (SingleOperation::Exchange { .. }, _) => Some(Carried::new(Form::Plain, operation)),
            (SingleOperation::Clear, Some([])) => None,
            (_, found) => {
                let exchange = SingleOperation::Exchange {
                    expected: found.and_then(<[_]>::first).map(|item| Raw(item.value())),
                    new: result(&operation),
                };
                Some(Carried::new(Form::Plain, exchange).blind(true))
            }
        }
    }

    fn report(
        state: &Self,
        operation: SingleOperation<'_>,
        trailer: &Trailer,
        cx: Cx,
    ) -> Option<Report> {
        let new = result(&operation).map(|value| value.0);
        if trailer.is_blind && state.item.as_ref().map(Item::value) == new {
            return None;
        }
        let written = new.map(|value| Item::new(cx.schema, &[], value));
        let removed = state.item.clone().filter(|_| new.is_none());
        Some(Report::new(cx, written, removed))
    }
}
