//! The forms of a Python type in which one union is nested in another.
//!
//! Release 0.6 sent such a union as one variant, named `UnionType` or `Union` by the version of Python. A handle uses such a
//! form where stored data or a peer has it. The form converts values as it encodes and decodes them, so the program
//! sees only flat ones.

use {super::Shape, crate::dynamic::ValueError, bytes::Bytes, core::iter, std::sync::Arc};

impl Shape {
    /// Adds forms of this type that differ from it only in the nesting of unions.
    #[doc(hidden)]
    #[must_use]
    pub fn with_nested(mut self, forms: Vec<Self>) -> Self {
        let flat = Arc::new(self.clone());
        for mut form in forms {
            if self.forms().all(|known| *known != form) {
                form.notes.flat = Some(Arc::clone(&flat));
                self.notes.nested.push(Arc::new(form));
            }
        }
        self
    }

    /// Returns this shape, and then its nested forms.
    #[doc(hidden)]
    pub fn forms(&self) -> impl Iterator<Item = &Self> {
        iter::once(self).chain(self.notes.nested.iter().map(AsRef::as_ref))
    }

    /// Returns the first nested form that `fits`, unless this shape does.
    #[doc(hidden)]
    pub fn nested_form(self: &Arc<Self>, fits: impl Fn(&Arc<Self>) -> bool) -> Option<Arc<Self>> {
        let form = self.notes.nested.iter().find(|it| fits(it));
        form.filter(|_| !fits(self)).cloned()
    }

    /// Converts the encoding of a flat value to this form's. Other shapes leave it unchanged.
    #[doc(hidden)]
    pub fn nest(&self, encoded: Bytes) -> Result<Bytes, ValueError> {
        match self.flat() {
            Some(flat) => self.encode_value(&flat.decode(&encoded).map_err(ValueError::new)?),
            None => Ok(encoded),
        }
    }

    pub(crate) fn flat(&self) -> Option<&Self> {
        self.notes.flat.as_deref()
    }
}
