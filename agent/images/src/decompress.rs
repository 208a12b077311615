//! Decompresses by content, because names and media types of layers are often wrong.

use std::io::{self, BufRead, BufReader, Read};

use zstd::zstd_safe::get_error_name;
use zstd::zstd_safe::zstd_sys::ZSTD_ErrorCode;

/// The most memory that the window of a zstd or xz layer may take.
const WINDOW_BYTES_MAX: u32 = 256 << 20;

/// Names the limit, which the library's error doesn't.
struct Zstd<R>(R);

pub(crate) fn reader<'a>(packed: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut packed = BufReader::with_capacity(64 << 10, packed);
    Ok(match packed.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(packed)),
        // The second is a frame that decoders skip.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            let mut decoder = zstd::Decoder::with_buffer(packed)?;
            decoder.window_log_max(WINDOW_BYTES_MAX.ilog2())?;
            Box::new(Zstd(decoder))
        }
        [b'B', b'Z', b'h', _, 0x31, 0x41, ..] => {
            Box::new(bzip2::bufread::MultiBzDecoder::new(packed))
        }
        [0xfd, b'7', b'z', b'X', b'Z', ..] => {
            Box::new(lzma_rust2::XzReader::new_mem_limit(packed, true, WINDOW_BYTES_MAX >> 10))
        }
        _ => Box::new(packed),
    })
}

impl<R: Read> Read for Zstd<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let code =
            (ZSTD_ErrorCode::ZSTD_error_frameParameter_windowTooLarge as usize).wrapping_neg();
        self.0.read(buffer).map_err(|error| match error.to_string() == get_error_name(code) {
            true => io::Error::other(format!(
                "its zstd window is larger than {} MiB: compress it with --long={} or less",
                WINDOW_BYTES_MAX >> 20,
                WINDOW_BYTES_MAX.ilog2()
            )),
            false => error,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_zstd_frames_are_read_and_skippable_ones_left_out() {
        let frame = |text: &str| zstd::encode_all(text.as_bytes(), 1).expect("compressed");
        let skippable = [0x50, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 7, 7];
        let packed = [&[][..], &frame("one "), &frame("two"), &[]].join(&skippable[..]);
        assert_eq!(reader(&packed[..]).and_then(io::read_to_string).expect("valid"), "one two");
    }

    #[test]
    fn a_zstd_window_beyond_the_limit_is_named() {
        // A header with the window's exponent, and an empty last block.
        let frame = |log: u8| [0x28, 0xb5, 0x2f, 0xfd, 0, (log - 10) << 3, 1, 0, 0];
        let read = |log| reader(&frame(log)[..]).and_then(io::read_to_string);
        assert_eq!(read(28).expect("within the limit"), "");
        assert!(read(29).expect_err("too large").to_string().contains("--long=28"));
    }
}
