//! Buttons that call an API. `assets/buttons.js` reads their description.

use maud::{Output, ToHtml, html};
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
    /// The dialog lets the user choose one for the URL's `namespace`.
    namespaces: Vec<String>,
    /// The page to open afterwards. `{id}` stands for the response's `id`.
    next: Option<String>,
    danger: bool,
    /// A JSON pointer to a text in the response that the user has to copy.
    reveals: Option<&'static str>,
    /// A JSON pointer to where a response with the status 200 reports a failure.
    failure: Option<&'static str>,
}

impl Button {
    /// In `url`, `{name}` stands for the value of the field `/name`, which then isn't sent in the body.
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

    pub fn in_one_of(self, namespaces: &[String]) -> Self {
        Self { namespaces: namespaces.to_vec(), ..self }
    }

    pub fn then(self, page: impl Into<String>) -> Self {
        Self { next: Some(page.into()), ..self }
    }

    pub fn reveals(self, pointer: &'static str) -> Self {
        Self { reveals: Some(pointer), ..self }
    }

    pub fn fails_with(self, pointer: &'static str) -> Self {
        Self { failure: Some(pointer), ..self }
    }
}

impl ToHtml for Button {
    fn append_html_to(&self, output: &mut Output) {
        let call = serde_json::to_string(self).expect("all keys are strings");
        output.push(
            html! { button.danger[self.danger] type="button" data-call=(call) { (self.label) } },
        );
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
    /// What a choice offers: values in JSON, and their names.
    options: &'static [(&'static str, &'static str)],
    /// A dialog accepts it empty.
    optional: bool,
}

impl Field {
    const fn new(kind: &'static str, label: &'static str, pointer: &'static str) -> Self {
        Self { label, pointer, kind, implies: &[], options: &[], optional: false }
    }

    pub const fn text(label: &'static str, pointer: &'static str) -> Self {
        Self::new("text", label, pointer)
    }

    /// A text that may have several lines.
    pub const fn lines(label: &'static str, pointer: &'static str) -> Self {
        Self::new("lines", label, pointer)
    }

    /// A list of arguments, quoted as in a shell.
    pub const fn arguments(label: &'static str, pointer: &'static str) -> Self {
        Self::new("arguments", label, pointer)
    }

    pub const fn number(label: &'static str, pointer: &'static str) -> Self {
        Self::new("number", label, pointer)
    }

    /// A list of texts, typed with commas between them.
    pub const fn words(label: &'static str, pointer: &'static str) -> Self {
        Self::new("words", label, pointer)
    }

    /// Lines of text, sent in Base64.
    pub const fn data(label: &'static str, pointer: &'static str) -> Self {
        Self::new("data", label, pointer)
    }

    pub const fn choice(
        label: &'static str,
        pointer: &'static str,
        options: &'static [(&'static str, &'static str)],
    ) -> Self {
        Self { options, ..Self::new("choice", label, pointer) }
    }

    /// A choice among the snapshots of the volume that its button restores.
    pub const fn snapshot(label: &'static str, pointer: &'static str) -> Self {
        Self::new("snapshot", label, pointer)
    }

    pub const fn optional(self) -> Self {
        Self { optional: true, ..self }
    }

    pub const fn implying(self, implies: &'static [(&'static str, &'static str)]) -> Self {
        Self { implies, ..self }
    }
}
