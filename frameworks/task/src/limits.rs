//! How much more than its request a task may use.

use std::collections::BTreeMap;

use meros_proto::v1;
use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const UNLIMITED: &str = "unlimited";

/// Upper bounds of the CPUs and memory that a task may use.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub struct ResourceLimits {
    /// Of CPUs. `None`: the request.
    pub cpus: Option<Limit>,
    /// Of memory in MiB. `None`: the request.
    pub mem: Option<Limit>,
}

/// One upper bound.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Limit {
    /// At most this much.
    Amount(f64),
    /// As much as there is.
    Unlimited,
}

impl ResourceLimits {
    /// The limits that are below the requests `cpus` and `mem`: the name of each, and a message.
    pub fn below_requests(
        self,
        cpus: f64,
        mem: f64,
    ) -> impl Iterator<Item = (&'static str, String)> {
        self.named().into_iter().zip([cpus, mem]).filter_map(|((name, limit), request)| {
            let rule = "resource limit must be greater than or equal to requested resource";
            matches!(limit?, Limit::Amount(amount) if amount < request)
                .then(|| (name, format!("{rule} ({request:?})")))
        })
    }

    pub(crate) fn to_proto(self) -> BTreeMap<String, v1::value::Scalar> {
        let scalar = |(name, limit): (&str, Option<Limit>)| {
            let value = match limit? {
                Limit::Amount(amount) => amount,
                Limit::Unlimited => f64::INFINITY,
            };
            Some((name.to_owned(), v1::value::Scalar { value: Some(value) }))
        };
        self.named().into_iter().filter_map(scalar).collect()
    }

    fn named(self) -> [(&'static str, Option<Limit>); 2] {
        [("cpus", self.cpus), ("mem", self.mem)]
    }
}

/// `resourceLimits` as all APIs write it: `{"cpus": 2, "mem": "unlimited"}`.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    cpus: Option<LimitJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mem: Option<LimitJson>,
}

impl LimitsJson {
    /// `None` if there is no limit to show.
    pub fn new(ResourceLimits { cpus, mem }: ResourceLimits) -> Option<Self> {
        cpus.or(mem).map(|_| Self { cpus: cpus.map(LimitJson), mem: mem.map(LimitJson) })
    }

    /// What it says.
    pub fn limits(self) -> ResourceLimits {
        ResourceLimits { cpus: self.cpus.map(|it| it.0), mem: self.mem.map(|it| it.0) }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct LimitJson(Limit);

impl Serialize for LimitJson {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Limit::Amount(amount) if amount.fract() == 0.0 && amount.abs() < 2_f64.powi(53) => {
                serializer.serialize_i64(amount as i64)
            }
            Limit::Amount(amount) => serializer.serialize_f64(amount),
            Limit::Unlimited => serializer.serialize_str(UNLIMITED),
        }
    }
}

impl<'de> Deserialize<'de> for LimitJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(LimitVisitor).map(Self)
    }
}

struct LimitVisitor;

impl Visitor<'_> for LimitVisitor {
    type Value = Limit;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "a number or {UNLIMITED:?}")
    }

    fn visit_f64<E: Error>(self, amount: f64) -> Result<Limit, E> {
        Ok(Limit::Amount(amount))
    }

    fn visit_u64<E: Error>(self, amount: u64) -> Result<Limit, E> {
        Ok(Limit::Amount(amount as f64))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Limit, E> {
        match text {
            UNLIMITED => Ok(Limit::Unlimited),
            _ => Err(E::invalid_value(Unexpected::Str(text), &self)),
        }
    }
}
