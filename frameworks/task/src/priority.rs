//! A task's priority class: a name that the masters map to a priority.

/// The label of a task, an app, a pod or a job that names its class.
pub const PRIORITY_CLASS_LABEL: &str = meros_proto::labels::PRIORITY_CLASS;

/// Checks the name of a class. Only the masters know whether it exists.
///
/// # Errors
/// The rule that it breaks.
pub fn check_priority_class(name: &str) -> Result<(), &'static str> {
    let is_plain = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
    match (1..=63).contains(&name.len()) && name.bytes().all(is_plain) {
        true => Ok(()),
        false => Err("must have 1 to 63 of a-z, 0-9 and -"),
    }
}
