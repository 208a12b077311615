//! The values of the options `device` and `gpus`, for both runtimes and for the checks before a launch.

use crate::docker_values::fields;

/// `/dev/x[:/dev/y][:rwm]`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Device<'a> {
    /// Its path on the host.
    pub source: &'a str,
    /// Its path in the container.
    pub target: &'a str,
    /// Some of `rwm`.
    pub access: &'a str,
}

/// `all`, a number, or `device=0,driver=nvidia,capabilities=utility`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Gpus {
    /// -1: all.
    pub count: Option<i64>,
    /// Numbers or UUIDs.
    pub devices: Option<Vec<String>>,
    /// `None`: the daemon chooses by the capabilities.
    pub driver: Option<String>,
    /// Beside `gpu`.
    pub capabilities: Vec<String>,
}

impl<'a> Device<'a> {
    /// # Errors
    /// No runtime would take it.
    pub fn parse(text: &'a str) -> Result<Self, String> {
        let invalid = || format!("'{text}' is not a device, as in /dev/x:/dev/y:rw");
        let is_access = |it: &str| !it.is_empty() && it.bytes().all(|it| b"rwm".contains(&it));
        let (source, target, access) = match Vec::from_iter(text.split(':'))[..] {
            [source] => (source, source, "rwm"),
            [source, access] if is_access(access) => (source, source, access),
            [source, target] => (source, target, "rwm"),
            [source, target, access] if is_access(access) => (source, target, access),
            _ => return Err(invalid()),
        };
        let is_valid = source.starts_with('/') && target.starts_with('/') && !source.contains('*');
        is_valid.then_some(Self { source, target, access }).ok_or_else(invalid)
    }
}

impl Gpus {
    /// # Errors
    /// No daemon would take it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut gpus = Self::default();
        for field in fields(text)? {
            match field.split_once('=') {
                None => gpus.count = Some(count(&field)?),
                Some(("count", number)) => gpus.count = Some(count(number)?),
                Some(("device", ids)) => {
                    gpus.devices = Some(ids.split(',').map(str::to_owned).collect());
                }
                Some(("driver", driver)) => gpus.driver = Some(driver.to_owned()),
                Some(("capabilities", more)) => {
                    let more = more.split(',').filter(|it| *it != "gpu");
                    gpus.capabilities.extend(more.map(str::to_owned));
                }
                Some((key, _)) => return Err(format!("there is no field '{key}'")),
            }
        }
        Ok(gpus)
    }
}

fn count(text: &str) -> Result<i64, String> {
    let count = if text == "all" { Some(-1) } else { text.parse().ok().filter(|it| *it > 0) };
    count.ok_or_else(|| format!("'{text}' is not a number of GPUs"))
}
