//! Buttons that call an API. `assets/buttons.js` reads their description.

use maud::{Markup, Render, html};
use serde::Serialize;
use serde_json::Value;

#[derive(Default, Serialize)]
#[must_use]
pub struct Button {
    label: &'static str,
    method: &'static str,
    url: String,
    body: Value,
    /// Shown in a dialog first.
    question: Option<String>,
    fields: Vec<Field>,
    /// The page to open afterwards. `{id}` stands for the response's `id`.
    next: Option<String>,
    danger: bool,
}

impl Button {
    pub fn new(label: &'static str, method: &'static str, url: impl Into<String>) -> Self {
        Self { label, method, url: url.into(), ..Self::default() }
    }

    pub fn body(self, body: Value) -> Self {
        Self { body, ..self }
    }

    pub fn ask(self, question: String) -> Self {
        Self { question: Some(question), ..self }
    }

    /// Asks before something is destroyed.
    pub fn warn(self, question: String) -> Self {
        Self { danger: true, ..self.ask(question) }
    }

    /// Lets the user change a part of the body in the dialog.
    pub fn field(mut self, field: Field) -> Self {
        self.fields.push(field);
        self
    }

    pub fn then(self, page: impl Into<String>) -> Self {
        Self { next: Some(page.into()), ..self }
    }
}

impl Render for Button {
    fn render(&self) -> Markup {
        let call = serde_json::to_string(self).expect("all keys are strings");
        html! { button.danger[self.danger] type="button" data-call=(call) { (self.label) } }
    }
}

/// An input for one value of a JSON document.
#[derive(Serialize)]
pub struct Field {
    label: &'static str,
    /// A JSON pointer.
    pointer: &'static str,
    kind: &'static str,
    /// Pointers with values in JSON, which are set while this input has a value.
    implies: &'static [(&'static str, &'static str)],
}

impl Field {
    pub const fn text(label: &'static str, pointer: &'static str) -> Self {
        Self { label, pointer, kind: "text", implies: &[] }
    }

    pub const fn number(label: &'static str, pointer: &'static str) -> Self {
        Self { label, pointer, kind: "number", implies: &[] }
    }

    pub const fn implying(self, implies: &'static [(&'static str, &'static str)]) -> Self {
        Self { implies, ..self }
    }
}
