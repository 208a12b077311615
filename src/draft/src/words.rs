//! Command lines in one text, and names of images.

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_join_words_and_nothing_is_a_comment() {
        assert_eq!(split("sh -c 'a b' #c").expect("words"), ["sh", "-c", "a b", "#c"]);
        assert!(split("sh -c 'a").is_err());
    }
}
