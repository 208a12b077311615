//! The header block of a tar entry, in the formats V7, ustar, GNU and star, and the records of PAX.

use std::io;
use std::ops::Range;

pub(super) const BLOCK_BYTES: usize = 512;

const CHECKSUM: Range<usize> = 148..156;

pub(super) struct Header(pub(super) [u8; BLOCK_BYTES]);

/// The keys and values of a PAX header, in their order.
#[derive(Default)]
pub(super) struct Records(Vec<(Vec<u8>, Vec<u8>)>);

impl Header {
    pub(super) fn is_end(&self) -> bool {
        self.0 == [0; BLOCK_BYTES]
    }

    /// Some writers add the bytes up as signed numbers.
    pub(super) fn verify(&self) -> io::Result<()> {
        let bytes = self.0.iter().enumerate();
        let bytes = bytes.map(|(at, byte)| if CHECKSUM.contains(&at) { b' ' } else { *byte });
        let (unsigned, signed) = bytes.fold((0, 0), |(unsigned, signed), byte| {
            (unsigned + i64::from(byte), signed + i64::from(byte.cast_signed()))
        });
        match number(&self.0[CHECKSUM]) {
            Ok(sum) if sum == unsigned || sum == signed => Ok(()),
            _ => Err(invalid("checksum")),
        }
    }

    pub(super) fn name(&self) -> Vec<u8> {
        let prefix = match &self.0[257..263] {
            b"ustar\0" if self.0.ends_with(b"tar\0") => &self.0[345..476],
            b"ustar\0" => &self.0[345..500],
            // GNU has two times there, but Go before 1.8 wrote a prefix.
            b"ustar " if self.0[345..369].chunks(12).any(|time| number(time).is_err()) => {
                Some(&self.0[345..500]).filter(|it| text(it).is_ascii()).unwrap_or_default()
            }
            _ => &[],
        };
        match text(prefix) {
            [] => text(&self.0[..100]).to_vec(),
            prefix => [prefix, b"/", text(&self.0[..100])].concat(),
        }
    }

    pub(super) fn mode(&self) -> io::Result<i64> {
        number(&self.0[100..108])
    }

    /// Earlier releases took an unreadable owner or time for 0.
    pub(super) fn uid(&self) -> i64 {
        number(&self.0[108..116]).unwrap_or(0)
    }

    pub(super) fn gid(&self) -> i64 {
        number(&self.0[116..124]).unwrap_or(0)
    }

    pub(super) fn size(&self) -> io::Result<i64> {
        number(&self.0[124..136])
    }

    pub(super) fn modified(&self) -> i64 {
        number(&self.0[136..148]).unwrap_or(0)
    }

    pub(super) fn type_flag(&self) -> u8 {
        self.0[156]
    }

    pub(super) fn link(&self) -> &[u8] {
        text(&self.0[157..257])
    }
}

impl Records {
    /// Each is `LENGTH KEY=VALUE\n`. A value may have any bytes, also line breaks.
    pub(super) fn parse(mut bytes: &[u8]) -> io::Result<Self> {
        let mut records = Vec::new();
        while !bytes.is_empty() {
            let split = || {
                let space = bytes.iter().position(|byte| *byte == b' ')?;
                let length = usize::try_from(decimal(&bytes[..space]).ok()?).ok()?;
                let record = bytes.get(space + 1..length)?.strip_suffix(b"\n")?;
                let equals = record.iter().position(|byte| *byte == b'=')?;
                Some((length, &record[..equals], &record[equals + 1..]))
            };
            let (length, key, value) = split().ok_or_else(|| invalid("PAX record"))?;
            records.push((key.to_vec(), value.to_vec()));
            bytes = &bytes[length..];
        }
        Ok(Self(records))
    }

    /// The last one counts, and an empty value is none.
    pub(super) fn get(&self, key: &str) -> Option<&[u8]> {
        let found = self.iter().rfind(|(name, _)| *name == key.as_bytes());
        found.map(|(_, value)| value).filter(|value| !value.is_empty())
    }

    /// The whole part of a value.
    pub(super) fn number(&self, key: &str) -> io::Result<Option<i64>> {
        let whole = self.get(key).and_then(|value| value.split(|byte| *byte == b'.').next());
        whole.map(decimal).transpose()
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> {
        self.0.iter().map(|(key, value)| (&key[..], &value[..]))
    }
}

/// A field ends at its first zero.
pub(super) fn text(field: &[u8]) -> &[u8] {
    field.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Octal digits between spaces and zeros, or two's complement after a set first bit. An empty field is 0.
pub(super) fn number(field: &[u8]) -> io::Result<i64> {
    let parsed = match field {
        [first @ 0x80..=0xff, rest @ ..] => {
            let sign_and_first = i64::from((first << 1).cast_signed() >> 1);
            rest.iter().try_fold(sign_and_first, |sum, byte| {
                sum.checked_mul(256)?.checked_add(i64::from(*byte))
            })
        }
        _ => {
            let start = field.iter().take_while(|byte| matches!(byte, b' ' | 0)).count();
            let mut digits = text(&field[start..]).trim_ascii_end().iter();
            digits.try_fold(0, |sum, digit| {
                Some(sum * 8 + i64::from(char::from(*digit).to_digit(8)?))
            })
        }
    };
    parsed.ok_or_else(|| invalid("number"))
}

pub(super) fn decimal(digits: &[u8]) -> io::Result<i64> {
    str::from_utf8(digits).ok().and_then(|it| it.parse().ok()).ok_or_else(|| invalid("number"))
}

pub(super) fn length(number: i64) -> io::Result<u64> {
    u64::try_from(number).map_err(|_| invalid("length"))
}

pub(super) fn invalid(what: &str) -> io::Error {
    io::Error::other(format!("a tar header has an invalid {what}"))
}
