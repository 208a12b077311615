//! Reads the kernel's tables, such as `/proc/meminfo`.

/// A number in the line whose first word is `name`.
pub fn number(text: &str, name: &str, position: usize) -> Option<u64> {
    let numbers = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    numbers.split_whitespace().nth(position)?.parse().ok()
}
