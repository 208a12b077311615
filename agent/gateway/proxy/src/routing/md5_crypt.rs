//! MD5-crypt, which `htpasswd` uses by default. Apache's `$apr1$` differs from `$1$` only in that prefix.

use md5::{Digest as _, Md5};

const ROUNDS: usize = 1_000;
const SALT_BYTES_MAX: usize = 8;
const DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// The bytes of the digest that are encoded together, the most significant first.
const GROUPS: [&[usize]; 6] =
    [&[0, 6, 12], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]];

/// Whether `hash`, which is `$KIND$SALT$DIGEST`, is one of `password`.
pub(super) fn verify(password: &[u8], hash: &str) -> bool {
    let ["", kind, salt, wanted] = Vec::from_iter(hash.split('$'))[..] else { return false };
    let salt = &salt.as_bytes()[..salt.len().min(SALT_BYTES_MAX)];
    encode(&digest(password, format!("${kind}$").as_bytes(), salt)) == wanted.as_bytes()
}

fn digest(password: &[u8], prefix: &[u8], salt: &[u8]) -> [u8; 16] {
    let filler: [u8; 16] = Md5::digest([password, salt, password].concat()).into();
    let mut input = [password, prefix, salt].concat();
    input.extend(filler.iter().cycle().take(password.len()));
    let bits = usize::BITS - password.len().leading_zeros();
    input.extend(
        (0..bits).map(|bit| if (password.len() >> bit) & 1 == 1 { 0 } else { password[0] }),
    );
    (0..ROUNDS).fold(Md5::digest(input).into(), |last: [u8; 16], round| {
        let (first, end) =
            if round % 2 == 1 { (password, &last[..]) } else { (&last[..], password) };
        let salt = if round % 3 == 0 { &[] } else { salt };
        let middle = if round % 7 == 0 { &[] } else { password };
        Md5::digest([first, salt, middle, end].concat()).into()
    })
}

fn encode(digest: &[u8; 16]) -> Vec<u8> {
    let digits = |group: &[usize]| {
        let number = group.iter().fold(0, |number, at| (number << 8) | usize::from(digest[*at]));
        (0..=group.len()).map(move |digit| DIGITS[(number >> (6 * digit)) % DIGITS.len()])
    };
    GROUPS.into_iter().flat_map(digits).collect()
}
