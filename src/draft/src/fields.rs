//! What the fields of apps, pods and jobs hold, as far as reading a file depends on it.

use meros_api::workload::own_fields::OwnField;
use serde_json::{Number, Value};

use crate::units::{cpus, duration, has_unit, mebibytes};

/// Their keys are the user's, and their values text.
const MAPS: [&str; 4] = ["env", "environment", "labels", "options"];
/// They hold text or lists of it.
const TEXTS: &str = "acceptedResourceRoles affinity antiAffinity app args argv cmd constraints \
    containerPath dependencies description destPath endpoint field hostPath id image jobs key name \
    namespace network path portName query role user value";

/// Whether a value below these keys is text, also if it looks like a number or a switch.
pub fn is_text(keys: &[&str]) -> bool {
    match keys {
        [.., map, _] if MAPS.contains(map) => true,
        // In an object.
        [.., "spec", "text" | "data" | "clientId" | "ports"] => true,
        // In a pod. A job's `task.shell` is a switch.
        [.., "command", "shell"] => true,
        [.., key] => {
            TEXTS.split_whitespace().any(|it| it == *key)
                || OwnField::named(key).is_some_and(OwnField::is_text)
        }
        [] => false,
    }
}

/// Replaces amounts such as `"512m"` and times such as `"1m30s"` by the numbers that the APIs take. In such
/// fields a number may also have quotes, as is usual in Compose files.
///
/// # Errors
/// The path of a value with a wrong unit, such as `/container/volumes(0)/persistent/size`, and why.
pub fn resolve_units(definition: &mut Value) -> Result<(), (String, String)> {
    resolve_below(definition, "")
}

fn resolve_below(value: &mut Value, parent: &str) -> Result<(), (String, String)> {
    for (index, item) in value.as_array_mut().into_iter().flatten().enumerate() {
        resolve_below(item, parent).map_err(|(path, why)| (format!("({index}){path}"), why))?;
    }
    for (key, value) in value.as_object_mut().into_iter().flatten() {
        let resolved = match value.as_str() {
            _ if MAPS.contains(&&**key) => Ok(()),
            Some(text) => match number(parent, key, text) {
                Some(Ok(number)) => {
                    *value = natural(number);
                    Ok(())
                }
                Some(Err(why)) => Err((String::new(), why)),
                None => Ok(()),
            },
            None => resolve_below(value, key),
        };
        resolved.map_err(|(path, why)| (format!("/{key}{path}"), why))?;
    }
    Ok(())
}

/// `None` for a field without a unit.
fn number(parent: &str, key: &str, text: &str) -> Option<Result<f64, String>> {
    let with_unit: fn(&str) -> Result<f64, String> = match (parent, key) {
        (_, "mem" | "disk" | "shmSize") | ("persistent" | "spec", "size" | "maxSize") => mebibytes,
        ("external", "size") => |text| mebibytes(text).map(|size| size / 1_024.0),
        (_, "cpus") => thousandths,
        _ if key.ends_with("Seconds") => |text| duration(text).map(|span| span.as_secs_f64()),
        _ => return None,
    };
    match has_unit(text) {
        true => Some(with_unit(text)),
        false => text.parse::<Number>().ok()?.as_f64().map(Ok),
    }
}

/// CPUs as Kubernetes writes them: `250m`.
fn thousandths(text: &str) -> Result<f64, String> {
    let count = cpus(text.trim().strip_suffix('m').ok_or("expecting CPUs such as 0.5 or 500m")?)?;
    Ok(count / 1_000.0)
}

/// Some fields take only whole numbers, and only without a fraction.
fn natural(number: f64) -> Value {
    let whole = number as u64;
    if whole as f64 == number { whole.into() } else { number.into() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn amounts_and_times_may_have_units() {
        let definition = |[mem, cpus, size, external, time]: [Value; 5]| {
            json!({
                "mem": mem, "cpus": cpus, "resourceLimits": {"mem": "unlimited"},
                "volumes": [{"persistent": {"size": size}}, {"external": {"size": external}}],
                "task": {"timeLimitSeconds": time},
                "env": {"mem": "1g", "waitSeconds": "1x"}, "rollout": {"delay": "5s"},
            })
        };
        let mut given = definition(["512m", "250m", "1.5Gi", "2g", "1m30s"].map(Value::from));
        assert_eq!(resolve_units(&mut given), Ok(()));
        assert_eq!(given, definition([json!(512), json!(0.25), json!(1_536), json!(2), json!(90)]));
    }

    #[test]
    fn an_amount_may_have_quotes() {
        let mut given = json!({"cpus": "0.5", "mem": "512", "disk": "010", "user": "7"});
        assert_eq!(resolve_units(&mut given), Ok(()));
        assert_eq!(given, json!({"cpus": 0.5, "mem": 512, "disk": "010", "user": "7"}));
    }

    #[test]
    fn a_wrong_unit_is_named_with_its_path() {
        let mut given = json!({"volumes": [{}, {"persistent": {"size": "1x"}}]});
        let (path, why) = resolve_units(&mut given).expect_err("no unit");
        assert_eq!(path, "/volumes(1)/persistent/size");
        assert!(why.starts_with("unknown unit"), "{why}");
    }
}
