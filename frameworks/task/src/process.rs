//! What Linux passes to a new process. A task that has more fails at each start.

/// One argument, or one variable as `NAME=VALUE`: the kernel's `MAX_ARG_STRLEN` without its NUL.
const STRING_BYTES_MAX: usize = (128 << 10) - 1;
/// All of them. The kernel takes 2 MiB with the usual stack limit; the rest is for our variables.
const TOTAL_BYTES_MAX: usize = 1_792 << 10;
/// The NUL of a string, and the pointer to it.
const STRING_OVERHEAD: usize = 9;

/// What no process can be started with.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Oversized<'a> {
    /// A command line or an argument.
    #[error(
        "must not be longer than {STRING_BYTES_MAX} bytes, the most that Linux passes to a process"
    )]
    Argument,
    /// The variable of this name.
    #[error(
        "must not be longer than {STRING_BYTES_MAX} bytes with its name, the most that Linux passes \
         to a process: use a file instead"
    )]
    Variable(&'a str),
    /// Their sum.
    #[error("arguments and variables must not be larger than {TOTAL_BYTES_MAX} bytes together")]
    Total,
}

/// Checks the arguments and the variables of a process.
///
/// # Errors
/// The first that is too large.
pub fn check_process<'a>(
    arguments: impl IntoIterator<Item = &'a String>,
    variables: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> Result<(), Oversized<'a>> {
    let arguments = arguments.into_iter().map(|it| (it.len(), Oversized::Argument));
    let variables = variables
        .into_iter()
        .map(|(name, value)| (name.len() + 1 + value.len(), Oversized::Variable(name)));
    let mut total = 0;
    for (bytes, error) in arguments.chain(variables) {
        if bytes > STRING_BYTES_MAX {
            return Err(error);
        }
        total += bytes + STRING_OVERHEAD;
    }
    if total > TOTAL_BYTES_MAX { Err(Oversized::Total) } else { Ok(()) }
}
