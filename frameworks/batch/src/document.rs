//! Reads JSON documents into types, with the path of the first mistake.

use meros_batch_core::Refusal;
use meros_proto::spelling::suggestion;
use meros_service::json::natural;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_path_to_error::Segment;

pub(crate) fn read<T: DeserializeOwned>(document: Value) -> Result<T, Refusal> {
    Refusal::unless(document.is_object(), "/", "must be a JSON object")?;
    serde_path_to_error::deserialize(tidy(document)).map_err(|error| {
        let segment = |segment: &Segment| match segment {
            Segment::Seq { index } => format!("({index})"),
            key => format!("/{key}"),
        };
        let path: String = error.path().iter().map(segment).collect();
        let message = error.inner().to_string();
        let (path, message) = match message.split('`').collect::<Vec<_>>()[..] {
            ["missing field ", name, ..] => (format!("{path}/{name}"), "is missing".into()),
            ["unknown field ", name, _, ref valid @ ..] => {
                (path, format!("is unknown{}", suggestion(name, valid.iter().copied().step_by(2))))
            }
            _ => (path, without_type_names(&message)),
        };
        // Both quote the document.
        Refusal::invalid(&format!("{path:.1000}"), &format!("{message:.1000}"))
    })
}

fn without_type_names(message: &str) -> String {
    let Some((found, expected)) = message.rsplit_once(", expected ") else { return message.into() };
    let expected = match expected {
        "f64" => "a number without quotes or a unit",
        "u32" | "u64" => "a whole number from 0",
        "i32" => "a whole number",
        "a sequence" => "a list",
        name if name.starts_with("struct ") => "an object",
        other => other,
    };
    format!("{found}, expected {expected}")
}

/// Removes null fields, which mean the same as absent ones, and writes `1.0` as `1`.
pub(crate) fn tidy(mut value: Value) -> Value {
    tidy_in_place(&mut value);
    value
}

/// A copy would double the memory that a large document takes.
fn tidy_in_place(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(tidy_in_place);
        }
        Value::Array(items) => items.iter_mut().for_each(tidy_in_place),
        other => {
            let number = other.as_f64().filter(|_| other.is_f64());
            if let Some(Ok(plain)) = number.map(|it| natural(&it, serde_json::value::Serializer)) {
                *other = plain;
            }
        }
    }
}

/// Refuses the first of `features` that a document uses.
pub(crate) fn refuse_unsupported(features: &[(&str, bool)]) -> Result<(), Refusal> {
    features.iter().try_for_each(|(path, is_used)| {
        Refusal::unless(!is_used, path, "is not supported by this version")
    })
}

/// An empty text is an absent one.
pub(crate) fn filled(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
