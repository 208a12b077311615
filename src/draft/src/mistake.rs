//! Why an option can't be applied to an app.

/// A message for the user, and what to type instead where that is known.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub struct Mistake {
    pub what: String,
    pub hint: Option<String>,
}

impl Mistake {
    pub fn new(what: String) -> Self {
        Self { what, hint: None }
    }

    /// `option` removes something that isn't there.
    pub fn absent(option: &str) -> Self {
        Self::new(format!("{option}: the app doesn't have it"))
    }

    pub fn hint(self, hint: String) -> Self {
        Self { hint: Some(hint), ..self }
    }
}
