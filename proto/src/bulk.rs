//! How much memory a message would take, told before it is read.
//!
//! An empty message is two bytes in protobuf and some thousand in memory, so a body within all limits
//! could hold more than its reader's host has. So a body is walked through first, which allocates
//! nothing. Whoever reads calls refuses one whose messages would take more than any call needs, and sees
//! to it that all that are in work together take no more than that either.
//!
//! That limit is one of memory, not of growth: whatever was accepted is no larger in the other encoding,
//! nor is a part of it. Messages are counted, also those that lie within others, and a fixed amount for
//! each string, whose content is as large in memory as on the wire. What is broken is let pass: its
//! reader knows best what to say of it.

use std::cell::Cell;
use std::fmt;

use prost::encoding::decode_varint;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::json::Census;
use crate::wire::Encoding;

/// What the messages of one body may take: more than 100,000 tasks do.
pub const BYTES_MAX: usize = 1 << 30;
/// What isn't worth counting. Bodies that can't hold more, whatever is in them, aren't walked through.
const LIGHT: usize = 1 << 20;
/// No message takes more by itself.
const MESSAGE_MAX: usize = 8 << 10;
/// What a string takes without its content.
const TEXT_BYTES: usize = size_of::<String>();
/// As deep as readers follow.
pub(crate) const DEPTH_MAX: u32 = 100;

/// What a message takes in memory, and where messages are in it.
#[doc(hidden)]
#[derive(Debug)]
pub struct Shape {
    /// Without what its fields point to.
    pub bytes: usize,
    /// Each field that holds messages.
    pub messages: &'static [Field],
    /// The numbers of the fields that hold strings.
    pub texts: &'static [u32],
}

/// A field that holds messages.
#[doc(hidden)]
#[derive(Debug)]
pub struct Field {
    /// Its number in protobuf.
    pub number: u32,
    /// Its name in JSON.
    pub name: &'static str,
    /// The shape of what it holds.
    pub shape: fn() -> &'static Shape,
}

/// A message whose shape is known.
#[doc(hidden)]
pub trait Shaped {
    /// Its shape.
    const SHAPE: &'static Shape;
}

/// What the messages in a body take in memory, in bytes: 0 if that can't be much, `None` if it is more than
/// [`BYTES_MAX`].
pub fn weight<T: Shaped>(encoding: Encoding, body: &[u8]) -> Option<usize> {
    let (messages_max, json_texts) = match encoding {
        Encoding::Protobuf => (body.len() / 2 + 1, 0),
        Encoding::Json => {
            let Census { objects, commas, .. } = Census::of(body);
            (objects, commas.saturating_sub(objects) * TEXT_BYTES)
        }
    };
    if messages_max <= LIGHT / MESSAGE_MAX && json_texts < LIGHT {
        return Some(0);
    }
    let shape = T::SHAPE;
    let budget = Budget(Cell::new(BYTES_MAX.checked_sub(json_texts)));
    match encoding {
        Encoding::Protobuf => budget.walk(shape, body, DEPTH_MAX),
        Encoding::Json => {
            let mut text = serde_json::Deserializer::from_slice(body);
            // Why it can't be read is told by the reader proper.
            let _ = Within { shape, budget: &budget }.deserialize(&mut text);
        }
    }
    let weight = BYTES_MAX - budget.0.get()?;
    Some(if weight < LIGHT { 0 } else { weight })
}

/// Bytes that may still be taken; `None` once they were too few.
struct Budget(Cell<Option<usize>>);

impl Budget {
    /// Takes what one message or string needs; whether there was enough.
    fn take(&self, bytes: usize) -> bool {
        self.0.set(self.0.get().and_then(|left| left.checked_sub(bytes)));
        self.0.get().is_some()
    }

    fn walk(&self, shape: &Shape, mut rest: &[u8], depth: u32) {
        if !self.take(shape.bytes) || depth == 0 {
            return;
        }
        while let Some((number, content)) = next_field(&mut rest) {
            let Some(content) = content else { continue };
            let field = shape.messages.iter().find(|field| field.number == number);
            if let Some(field) = field {
                self.walk((field.shape)(), content, depth - 1);
            } else if shape.texts.contains(&number) {
                self.take(TEXT_BYTES);
            }
            if self.0.get().is_none() {
                return;
            }
        }
    }
}

/// Takes a field off the front: its number, and its content if that has a length. `None` at the end,
/// and where the bytes are broken.
pub(crate) fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, Option<&'a [u8]>)> {
    let key = decode_varint(rest).ok()?;
    let field = u32::try_from(key >> 3).ok()?;
    let skipped = match key & 7 {
        0 => {
            decode_varint(rest).ok()?;
            0
        }
        1 => 8,
        2 => {
            let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
            let (content, after) = rest.split_at_checked(length)?;
            *rest = after;
            return Some((field, Some(content)));
        }
        // The start and the end of a group. Readers skip it, and go on after it.
        3 | 4 => 0,
        5 => 4,
        _ => return None,
    };
    *rest = rest.get(skipped..)?;
    Some((field, None))
}

/// A place in JSON where there is a message, or a list of them.
#[derive(Clone, Copy)]
struct Within<'a> {
    shape: &'static Shape,
    budget: &'a Budget,
}

impl<'de> DeserializeSeed<'de> for Within<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Within<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a message")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        if !self.budget.take(self.shape.bytes) {
            return Err(serde::de::Error::custom("too much"));
        }
        while let Some(shape) = fields.next_key_seed(FieldOf(self.shape))? {
            match shape {
                Some(shape) => fields.next_value_seed(Self { shape, ..self })?,
                None => fields.next_value::<IgnoredAny>().map(|_| ())?,
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }
}

/// The name of a field: gives the shape of the messages in it, if it has any.
struct FieldOf(&'static Shape);

impl<'de> DeserializeSeed<'de> for FieldOf {
    type Value = Option<&'static Shape>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldOf {
    type Value = Option<&'static Shape>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field's name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        let field = self.0.messages.iter().find(|field| field.name == name);
        Ok(field.map(|field| (field.shape)()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use prost::encoding::encode_varint;

    use super::*;
    use crate::v1::scheduler::{Call, call};
    use crate::v1::{self, offer};
    use crate::wire::encode;

    const ENCODINGS: [Encoding; 2] = [Encoding::Json, Encoding::Protobuf];

    fn accept(operations: Vec<offer::Operation>) -> Call {
        let accept = call::Accept { operations, ..Default::default() };
        Call { accept: Some(accept), ..Default::default() }
    }

    fn launch(task_infos: Vec<v1::TaskInfo>) -> offer::Operation {
        offer::Operation {
            r#type: Some(offer::operation::Type::Launch as i32),
            launch: Some(offer::operation::Launch { task_infos }),
            ..Default::default()
        }
    }

    /// As short as a task that runs can be: it grows the most when it is read.
    fn shortest_task() -> v1::TaskInfo {
        let text = |text: &str| Some(text.to_owned());
        let resource = |name: &str| v1::Resource {
            name: text(name),
            r#type: Some(v1::value::Type::Scalar as i32),
            scalar: Some(v1::value::Scalar { value: Some(1.0) }),
            ..Default::default()
        };
        v1::TaskInfo {
            name: text("t"),
            task_id: Some(v1::TaskId { value: text("t") }),
            agent_id: Some(v1::AgentId { value: text("a") }),
            resources: vec![resource("cpus"), resource("mem")],
            command: Some(v1::CommandInfo { value: text("x"), ..Default::default() }),
            ..Default::default()
        }
    }

    /// Adds what each message takes that can be in one of this shape.
    fn sizes(shape: &'static Shape, all: &mut BTreeMap<*const Shape, usize>) {
        if all.insert(shape, shape.bytes).is_none() {
            shape.messages.iter().for_each(|field| sizes((field.shape)(), all));
        }
    }

    #[test]
    fn the_limits_are_beyond_what_calls_need_and_light_bodies_can_hold() {
        let mut all = BTreeMap::new();
        for shape in [
            Call::SHAPE,
            v1::executor::Call::SHAPE,
            v1::master::Call::SHAPE,
            v1::agent::Call::SHAPE,
            v1::maintenance::Schedule::SHAPE,
        ] {
            sizes(shape, &mut all);
        }
        let largest = all.into_values().max().expect("there are messages");
        assert!(largest <= MESSAGE_MAX, "{largest}");
        let with_resources = size_of::<v1::TaskInfo>() + 4 * size_of::<v1::Resource>();
        assert!(100_000 * with_resources <= BYTES_MAX, "{with_resources}");
    }

    #[test]
    fn a_crowd_of_empty_messages_weighs_what_it_would_take() {
        let operations = accept(vec![offer::Operation::default()]);
        let tasks = accept(vec![offer::Operation {
            launch: Some(offer::operation::Launch { task_infos: vec![v1::TaskInfo::default()] }),
            ..Default::default()
        }]);
        for (call, size) in
            [(operations, size_of::<offer::Operation>()), (tasks, size_of::<v1::TaskInfo>())]
        {
            for encoding in ENCODINGS {
                let one = encode(encoding, &call);
                let weight = |times| weight::<Call>(encoding, &crowded(encoding, &one, times));
                let crowd = weight(100_000).expect("it is a call");
                assert!((100_000 * size..100_001 * size + 8_000).contains(&crowd), "{crowd}");
                assert_eq!(weight(BYTES_MAX / size + 1), None, "{encoding}");
            }
        }
    }

    #[test]
    fn empty_strings_have_a_weight() {
        let revive = call::Revive { roles: vec![String::new(); 100_000] };
        let call = Call { revive: Some(revive), ..Default::default() };
        for encoding in ENCODINGS {
            let weight = weight::<Call>(encoding, &encode(encoding, &call)).expect("it is a call");
            assert!(weight > 99_000 * size_of::<String>(), "{weight}");
        }
    }

    #[test]
    fn an_unknown_group_hides_nothing_after_it() {
        let crowd = encode(Encoding::Protobuf, &accept(vec![offer::Operation::default(); 1_000]));
        // Field 100, as an empty group.
        let body = [&[0xa3, 0x06, 0xa4, 0x06], &crowd[..]].concat();
        assert!(<Call as prost::Message>::decode(&body[..]).is_ok());
        let weight = weight::<Call>(Encoding::Protobuf, &body).expect("it is a call");
        assert!(weight > 1_000 * size_of::<offer::Operation>(), "{weight}");
    }

    /// A body with the last and innermost of its messages, which is empty, so many times.
    fn crowded(encoding: Encoding, body: &[u8], times: usize) -> Vec<u8> {
        if encoding == Encoding::Json {
            let text = std::str::from_utf8(body).expect("JSON is text");
            let many = vec!["{}"; times].join(",");
            return text.replacen("{}", &many, 1).into_bytes();
        }
        // Each message is nothing but the next one: a key and a length, down to a length of 0.
        let keys = body.iter().step_by(2).rev();
        keys.enumerate().fold(Vec::new(), |content, (level, key)| {
            if level == 0 {
                return [*key, 0].repeat(times);
            }
            let mut message = vec![*key];
            encode_varint(content.len() as u64, &mut message);
            message.extend(content);
            message
        })
    }

    #[test]
    fn a_few_tasks_weigh_nothing_and_thousands_are_a_call() {
        for encoding in ENCODINGS {
            let weight = |call: &Call| weight::<Call>(encoding, &encode(encoding, call));
            assert_eq!(weight(&accept(vec![launch(vec![shortest_task(); 5])])), Some(0));
            for call in [
                accept(vec![launch(vec![shortest_task(); 5_000])]),
                accept(vec![launch(vec![shortest_task()]); 5_000]),
            ] {
                let weight = weight(&call).expect("it is a call");
                assert!(weight > 5_000 * size_of::<v1::TaskInfo>(), "{weight}");
            }
        }
    }
}
