//! A field that may be absent or null, and the macro that makes a part of a definition of such fields.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Number;

/// Reading an absent one gives the default of its type. Changing it, also through a field below it, creates it.
#[derive(Debug, Clone, Default)]
pub struct Field<T> {
    value: T,
    presence: Presence,
    pub(super) is_edited: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum Presence {
    #[default]
    Absent,
    Null,
    Given,
}

/// A number that stays whole if it was written so, since definitions are also compared as text.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Amount(Number);

impl<T: Default> Field<T> {
    /// `None` if it is absent or null.
    pub fn given(&self) -> Option<&T> {
        self.is_given().then_some(&self.value)
    }

    /// The same for a change, which doesn't create it.
    pub fn given_mut(&mut self) -> Option<&mut T> {
        self.is_given().then(|| &mut **self)
    }

    pub fn is_given(&self) -> bool {
        self.presence == Presence::Given
    }

    pub fn set(&mut self, value: impl Into<T>) {
        **self = value.into();
    }

    /// `None` makes it absent.
    pub fn set_or_unset(&mut self, value: Option<impl Into<T>>) {
        match value {
            Some(value) => self.set(value),
            None => self.unset(),
        }
    }

    /// `None` leaves it as it is.
    pub fn set_if_some(&mut self, value: Option<impl Into<T>>) {
        if let Some(value) = value {
            self.set(value);
        }
    }

    pub fn unset(&mut self) {
        *self = Self { is_edited: true, ..Self::default() };
    }

    /// Some requests need null to remove what a server has.
    pub fn set_null(&mut self) {
        *self = Self { value: T::default(), presence: Presence::Null, is_edited: true };
    }

    pub(super) fn is_absent(&self) -> bool {
        self.presence == Presence::Absent
    }
}

impl Field<String> {
    pub fn text(&self) -> Option<&str> {
        self.given().map(String::as_str)
    }
}

impl Field<BTreeMap<String, String>> {
    /// The value of a label.
    pub fn of(&self, key: &str) -> Option<&str> {
        self.value.get(key).map(String::as_str)
    }

    /// Sets a label, or removes it.
    pub fn put(&mut self, key: &str, value: Option<&str>) {
        match value {
            Some(value) => _ = self.insert(key.to_owned(), value.to_owned()),
            None => _ = self.given_mut().map(|all| all.remove(key)),
        }
    }
}

impl<T> Deref for Field<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Field<T> {
    fn deref_mut(&mut self) -> &mut T {
        (self.presence, self.is_edited) = (Presence::Given, true);
        &mut self.value
    }
}

impl<T> From<T> for Field<T> {
    fn from(value: T) -> Self {
        Self { value, presence: Presence::Given, is_edited: true }
    }
}

impl From<&str> for Field<String> {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl<T: PartialEq> PartialEq for Field<T> {
    fn eq(&self, other: &Self) -> bool {
        self.presence == other.presence && self.value == other.value
    }
}

impl<T: fmt::Display> fmt::Display for Field<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

impl<T: Serialize + Default> Serialize for Field<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.given().serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de> + Default> Deserialize<'de> for Field<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Option::deserialize(deserializer)?;
        let presence = if value.is_some() { Presence::Given } else { Presence::Null };
        Ok(Self { value: value.unwrap_or_default(), presence, is_edited: false })
    }
}

impl Amount {
    pub fn as_f64(&self) -> f64 {
        self.0.as_f64().unwrap_or_default()
    }
}

impl Default for Amount {
    fn default() -> Self {
        0_u64.into()
    }
}

impl From<u64> for Amount {
    fn from(whole: u64) -> Self {
        Self(whole.into())
    }
}

impl From<f64> for Amount {
    fn from(number: f64) -> Self {
        Number::from_f64(number).map_or_else(Self::default, Self)
    }
}

/// The name that a field has in JSON.
pub(super) fn camel_case(name: &str) -> String {
    let capitalized = |word: &str| word[..1].to_uppercase() + &word[1..];
    let mut words = name.split('_');
    words.next().map(str::to_owned).into_iter().chain(words.map(capitalized)).collect()
}

/// Declares a struct in which each field is a [`Field`], and which keeps unknown ones.
macro_rules! part {
    ($(#[$doc:meta])* $name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub struct $name {
            $(
                $(#[$attribute])*
                #[serde(skip_serializing_if = "super::Field::is_absent")]
                pub $field: super::Field<$type>,
            )*
            #[serde(flatten)]
            pub other: serde_json::Map<String, serde_json::Value>,
        }

        impl $name {
            /// The names of the fields that were changed since it was read, or since [`Self::forget_edits`].
            pub fn edited_fields(&self) -> Vec<String> {
                let all = [$((stringify!($field), self.$field.is_edited)),*].into_iter();
                all.filter(|field| field.1).map(|field| super::field::camel_case(field.0)).collect()
            }

            pub fn forget_edits(&mut self) {
                $(self.$field.is_edited = false;)*
            }
        }
    };
}

pub(super) use part;
