//! How a verb ends: why it failed, what to do next where that is known, and its exit code.

use std::fmt;
use std::process::ExitCode;

use meros_draft::Mistake;
use meros_proto::error_code::ErrorCode;
use meros_proto::phrase::{NOT_READABLE, NOT_VALID};
use meros_sdk::http::{HttpError, StatusCode};
use serde_json::Value;

use crate::output::terminal::escape_lines;

/// The exit code of a command that failed, or of a role that failed while it ran.
pub const EXIT_FAILED: u8 = 1;

/// What is printed when a verb fails.
#[derive(Debug)]
pub struct Failure {
    /// That of the role's answer, if it answered.
    status: Option<StatusCode>,
    code: Option<ErrorCode>,
    what: String,
    faults: Vec<Fault>,
    hint: Option<String>,
    pub exit_code: u8,
    /// The server gave no answer, so a later attempt may work.
    pub is_unanswered: bool,
    /// The server's certificate was refused.
    pub is_untrusted: bool,
    /// The command has only given up waiting.
    pub is_timeout: bool,
}

/// What a role found wrong with one field of a request.
#[derive(Debug)]
struct Fault {
    /// The field's path in the request, such as `/cpus`, or a name that the user knows it by.
    field: String,
    messages: Vec<String>,
}

impl Failure {
    pub fn new(what: impl Into<String>) -> Self {
        Self {
            status: None,
            code: None,
            what: what.into(),
            faults: Vec::new(),
            hint: None,
            exit_code: EXIT_FAILED,
            is_unanswered: false,
            is_untrusted: false,
            is_timeout: false,
        }
    }

    /// A request that got no answer.
    pub fn from_http(error: &HttpError) -> Self {
        Self { is_untrusted: error.is_untrusted(), ..Self::new(error.to_string()).unanswered() }
    }

    /// An error answer of a role: `message`, and what its body says beyond that.
    pub fn from_answer(status: StatusCode, message: String, body: &Value) -> Self {
        let mut failure = Self { status: Some(status), ..Self::new(message) };
        match &body["details"] {
            Value::String(text) => failure.what.push_str(&format!(": {text}")),
            Value::Array(details) => failure.faults = details.iter().map(Fault::read).collect(),
            _ => {}
        }
        let is_heading = NOT_VALID.begins(&failure.what) || NOT_READABLE.begins(&failure.what);
        if is_heading && !failure.faults.is_empty() {
            failure.what = match failure.faults.len() {
                1 => "this setting needs a change:".to_owned(),
                count => format!("{count} settings need a change:"),
            };
        }
        let locks = body["deployments"].as_array().into_iter().flatten();
        let locks: Vec<&str> = locks.filter_map(|one| one["id"].as_str()).collect();
        match locks.is_empty() {
            true => failure,
            false => {
                // The rest of the message is about the HTTP API.
                if let Some(end) = failure.what.find(". Override") {
                    failure.what.truncate(end);
                }
                failure.hint(format!("wait for {}, or override with --force", locks.join(", ")))
            }
        }
    }

    pub fn exit_code(self, exit_code: u8) -> Self {
        Self { exit_code, ..self }
    }

    pub fn unanswered(self) -> Self {
        Self { is_unanswered: true, ..self }
    }

    pub fn timed_out(self) -> Self {
        Self { is_timeout: true, ..self }
    }

    pub(crate) fn with_code(self, code: Option<ErrorCode>) -> Self {
        Self { code, ..self }
    }

    /// Adds a hint unless there is one.
    pub fn or_hint(self, hint: impl Into<String>) -> Self {
        if self.hint.is_some() { self } else { self.hint(hint) }
    }

    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Says first what it concerns.
    pub fn about(self, subject: &str) -> Self {
        Self { what: format!("{subject}: {}", self.what), ..self }
    }

    /// Without faults and hint.
    pub fn what(&self) -> &str {
        &self.what
    }

    /// Whether the role answered at all.
    pub fn is_answer(&self) -> bool {
        self.status.is_some()
    }

    /// Whether the role answered with `status`.
    pub fn has_status(&self, status: StatusCode) -> bool {
        self.status == Some(status)
    }

    pub fn has_code(&self, code: ErrorCode) -> bool {
        self.code == Some(code)
    }

    /// Names the faulty fields as `name` does; those that it doesn't know keep their paths.
    pub fn name_fields(mut self, name: impl Fn(&str) -> Option<String>) -> Self {
        for fault in &mut self.faults {
            if let Some(name) = name(&fault.field) {
                fault.field = name;
            }
        }
        self
    }
}

impl From<Mistake> for Failure {
    fn from(Mistake { what, hint }: Mistake) -> Self {
        Self { hint, ..Self::new(what) }
    }
}

impl Fault {
    fn read(detail: &Value) -> Self {
        let messages = detail["errors"].as_array().into_iter().flatten();
        Self {
            field: detail["path"].as_str().unwrap_or("/").to_owned(),
            messages: messages
                .chain([&detail["hint"]])
                .filter_map(Value::as_str)
                .map(readable)
                .collect(),
        }
    }
}

/// The message behind a key of Marathon's JSON framework; any other text as it is.
fn readable(message: &str) -> String {
    match message {
        "error.path.missing" => "is missing",
        "error.expected.jsstring" => "must be a string",
        "error.expected.jsnumber" => "must be a number",
        "error.expected.int" => "must be a whole number",
        "error.expected.jsboolean" => "must be true or false",
        "error.expected.jsarray" => "must be a list",
        "error.expected.jsobject" => "must be an object",
        "error.minLength" => "is too short",
        "error.maxLength" => "is too long",
        "error.min" => "is too small",
        "error.max" => "is too large",
        "error.pattern" => "has a character or a form that isn't allowed",
        "error.unknown.enum.literal" => "has an unknown value",
        other => other,
    }
    .to_owned()
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&escape_lines(&self.what))?;
        for Fault { field, messages } in &self.faults {
            write!(f, "\n  {}", escape_lines(&format!("{field}: {}", messages.join("; "))))?;
        }
        match &self.hint {
            Some(hint) => write!(f, "\n  hint: {}", escape_lines(hint)),
            None => Ok(()),
        }
    }
}

/// Runs a verb to its end; returns the exit code.
pub fn carry_out(verb: impl Future<Output = Result<(), Failure>>) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(EXIT_FAILED, error),
    };
    match runtime.block_on(verb) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => fail(failure.exit_code, failure),
    }
}

/// Says in one line why the command ends, and with which code.
pub fn fail(code: u8, error: impl fmt::Display) -> ExitCode {
    errln!("{}error: {error}", crate::output::raw::line_end());
    ExitCode::from(code)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn faults_are_shown_by_field_and_control_characters_are_escaped() {
        let body = json!({
            "message": "Object is not valid",
            "details": [
                {"path": "/cpus", "errors": ["error.expected.jsnumber"]},
                {"path": "/env", "errors": ["bad \u{1b}[31m", "worse"]},
            ],
        });
        let status = StatusCode::UNPROCESSABLE_ENTITY;
        let failure = Failure::from_answer(status, "Object is not valid".to_owned(), &body);
        let failure = failure.name_fields(|path| (path == "/cpus").then(|| "--cpus".to_owned()));
        assert_eq!(
            failure.to_string(),
            "2 settings need a change:\n  --cpus: must be a number\n  /env: bad \\u{1b}[31m; worse"
        );
    }

    #[test]
    fn a_lock_is_shown_with_what_holds_it() {
        let body = json!({"deployments": [{"id": "d1"}, {"id": "d2"}]});
        let message = "locked. Override with ?force".to_owned();
        let text = Failure::from_answer(StatusCode::CONFLICT, message, &body).to_string();
        assert_eq!(text, "locked\n  hint: wait for d1, d2, or override with --force");
    }
}
