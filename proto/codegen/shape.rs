//! `Shaped` impls: what a message takes in memory, and which of its fields hold messages.

use std::fmt::Write;

use super::{Field, Kind, Shape};

/// The impl of one message.
pub(super) fn message(out: &mut String, ty: &str, fields: &[Field]) {
    let messages: String = fields.iter().filter_map(entry).collect();
    let texts = fields.iter().filter(|field| {
        matches!((&field.kind, &field.shape), (Kind::Text, Shape::One | Shape::Many))
    });
    let texts: Vec<i32> = texts.map(|field| field.number).collect();
    write!(
        out,
        "impl bulk::Shaped for {ty} {{
    const SHAPE: &'static bulk::Shape = &bulk::Shape {{
        bytes: ::core::mem::size_of::<Self>(),
        messages: &[{messages}],
        texts: &{texts:?},
    }};
}}
"
    )
    .expect("writing to a String never fails");
}

/// Maps are left out: each entry needs a key of its own, and so is no smaller on the wire.
fn entry(field: &Field) -> Option<String> {
    let Field { number, name, kind, shape, .. } = field;
    match (kind, shape) {
        (Kind::Message(ty), Shape::One | Shape::Many) => Some(format!(
            "bulk::Field {{ number: {number}, name: {name:?}, shape: || <{ty} as bulk::Shaped>::SHAPE }}, "
        )),
        _ => None,
    }
}
