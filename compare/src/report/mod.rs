//! The results of a run, as a Markdown table and as a chart.

mod chart;
mod costs;
mod machine;
mod results;
mod table;

pub(crate) use {
    chart::chart,
    machine::Machine,
    results::{Cell, Round, Row, figure},
    table::table,
};
