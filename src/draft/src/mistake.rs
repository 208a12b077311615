//! Why an option can't be applied to an app.

/// A message for the user, and what to type instead where that is known.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub struct Mistake {
    pub what: String,
    pub hint: Option<String>,
}

impl Mistake {
    pub(crate) fn new(what: String) -> Self {
        Self { what, hint: None }
    }

    pub(crate) fn hint(self, hint: String) -> Self {
        Self { hint: Some(hint), ..self }
    }
}
