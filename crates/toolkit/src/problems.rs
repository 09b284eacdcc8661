//! Describes a service's problems for `mosaik inspect`.

use mosaik::{
    Digest,
    inspect::{Problem, Subject},
};

/// What all problems of one kind have in common.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    name: &'static str,
    is_error: bool,
    remedy: &'static str,
}

impl Kind {
    /// Defines a kind of error.
    pub const fn error(name: &'static str, remedy: &'static str) -> Self {
        Self {
            name,
            is_error: true,
            remedy,
        }
    }

    /// Defines a kind of warning.
    pub const fn warning(name: &'static str, remedy: &'static str) -> Self {
        Self {
            is_error: false,
            ..Self::error(name, remedy)
        }
    }

    /// Returns a problem of this kind.
    pub fn problem(self, subject: Subject, detail: String) -> Problem {
        let mut problem = Problem::default();
        (problem.kind, problem.remedy) = (self.name.to_owned(), self.remedy.to_owned());
        (problem.is_error, problem.subject, problem.detail) = (self.is_error, subject, detail);
        problem
    }
}

/// Names what has a problem.
pub fn subject(id: Digest, name: &str) -> Subject {
    let mut subject = Subject::default();
    (subject.id, subject.name) = (id, name.to_owned());
    subject
}
