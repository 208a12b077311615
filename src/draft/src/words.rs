//! Command lines in one text, names of images, and Swarm's templates in values.

use meros_proto::image_name::ImageName;

/// The name of an image, as it was typed.
///
/// # Errors
/// No runtime would take it.
pub fn image(text: &str) -> Result<String, String> {
    ImageName::parse(text).map(|_| text.to_owned())
}

/// Splits a text into words by the quoting rules of a shell. As for Docker, `#` begins no comment.
///
/// # Errors
/// A quote is not closed.
pub fn split(text: &str) -> Result<Vec<String>, String> {
    // NUL can't be in an argument, so it stands in while the text is split.
    let words = shlex::split(&text.replace('#', "\0")).ok_or("a quote is not closed")?;
    Ok(words.iter().map(|word| word.replace('\0', "#")).collect())
}

/// What to say of a text for which [`has_template`] holds.
pub const NO_TEMPLATES: &str =
    "Swarm's templates aren't expanded; tasks have $HOST and $MESOS_TASK_ID";

/// Whether Swarm would expand something in it, such as `{{.Node.Hostname}}`.
pub fn has_template(text: &str) -> bool {
    let is_template = |part: &str| {
        [".Node.", ".Service.", ".Task."].iter().any(|it| part.trim_start().starts_with(it))
    };
    text.split("{{").skip(1).any(is_template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_join_words_and_nothing_is_a_comment() {
        assert_eq!(split("sh -c 'a b' #c").expect("words"), ["sh", "-c", "a b", "#c"]);
        assert!(split("sh -c 'a").is_err());
    }
}
