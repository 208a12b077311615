//! Verifies ID tokens (OpenID Connect Core 3.1.3.7). Pure.
//!
//! Only algorithms with public keys exist here, so `none` and HMAC can't be chosen by a token's header.
//!
//! A token must be signed with RSA of at least 2,048 bits, P-256, P-384 or Ed25519, and can't be encrypted.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

/// How far the provider's clock may differ.
const CLOCK_SKEW_SECONDS: f64 = 60.0;

pub(super) struct Expected<'a> {
    pub(super) issuer: &'a str,
    pub(super) client_id: &'a str,
    /// The device flow has none.
    pub(super) nonce: Option<&'a str>,
    /// In seconds since the Unix epoch.
    pub(super) now: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Fault {
    #[error("is malformed")]
    Malformed,
    #[error("is not signed with RSA, ECDSA or EdDSA")]
    Algorithm,
    /// The keys may have been rotated.
    #[error("is not signed with a key of the provider")]
    Signature,
    #[error("is from another issuer")]
    Issuer,
    #[error("is for another client")]
    Audience,
    #[error("has expired")]
    Expired,
    #[error("is not valid yet")]
    Early,
    #[error("belongs to another sign-in")]
    Nonce,
}

/// Whether a key, as a JWK, has made a signature of a message.
type Check = fn(&Value, &[u8], &[u8]) -> Option<()>;

/// Returns the claims of `token`. `keys` are the provider's, as JWKs.
pub(super) fn verify(token: &str, keys: &[Value], expected: &Expected<'_>) -> Result<Value, Fault> {
    let (signed, signature) = token.rsplit_once('.').ok_or(Fault::Malformed)?;
    let (header, claims) = signed.split_once('.').ok_or(Fault::Malformed)?;
    // `crit` names extensions that must be understood.
    let header = object(header).filter(|it| it["crit"].is_null()).ok_or(Fault::Malformed)?;
    let check = header["alg"].as_str().and_then(algorithm).ok_or(Fault::Algorithm)?;
    let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| Fault::Malformed)?;
    let fits = |key: &&Value| {
        (header["kid"].is_null() || key["kid"] == header["kid"])
            && (key["alg"].is_null() || key["alg"] == header["alg"])
            && (key["use"].is_null() || key["use"] == "sig")
    };
    let mut candidates = keys.iter().filter(fits);
    candidates.find_map(|it| check(it, signed.as_bytes(), &signature)).ok_or(Fault::Signature)?;
    let claims = object(claims).ok_or(Fault::Malformed)?;
    check_claims(&claims, expected).map(|()| claims)
}

fn check_claims(claims: &Value, expected: &Expected<'_>) -> Result<(), Fault> {
    let Expected { issuer, client_id, nonce, now } = *expected;
    let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), |it| it);
    // With several audiences, `azp` tells which one has asked.
    let is_ours = audiences.iter().any(|it| it == client_id)
        && (claims["azp"] == client_id || claims["azp"].is_null() && audiences.len() == 1);
    let expires = claims["exp"].as_f64().ok_or(Fault::Malformed)?;
    let faults = [
        (claims["sub"].as_str().is_none_or(str::is_empty), Fault::Malformed),
        (claims["iss"] != issuer, Fault::Issuer),
        (!is_ours, Fault::Audience),
        (expires + CLOCK_SKEW_SECONDS <= now, Fault::Expired),
        (claims["nbf"].as_f64().is_some_and(|it| it - CLOCK_SKEW_SECONDS > now), Fault::Early),
        (nonce.is_some_and(|it| claims["nonce"] != it), Fault::Nonce),
    ];
    faults.into_iter().find(|it| it.0).map_or(Ok(()), |it| Err(it.1))
}

fn algorithm(name: &str) -> Option<Check> {
    use signature as s;
    Some(match name {
        "RS256" => |key, text, proof| rsa(&s::RSA_PKCS1_2048_8192_SHA256, key, text, proof),
        "RS384" => |key, text, proof| rsa(&s::RSA_PKCS1_2048_8192_SHA384, key, text, proof),
        "RS512" => |key, text, proof| rsa(&s::RSA_PKCS1_2048_8192_SHA512, key, text, proof),
        "PS256" => |key, text, proof| rsa(&s::RSA_PSS_2048_8192_SHA256, key, text, proof),
        "PS384" => |key, text, proof| rsa(&s::RSA_PSS_2048_8192_SHA384, key, text, proof),
        "PS512" => |key, text, proof| rsa(&s::RSA_PSS_2048_8192_SHA512, key, text, proof),
        "ES256" => |key, text, proof| curve("P-256", &s::ECDSA_P256_SHA256_FIXED, key, text, proof),
        "ES384" => |key, text, proof| curve("P-384", &s::ECDSA_P384_SHA384_FIXED, key, text, proof),
        "EdDSA" | "Ed25519" => |key, text, proof| curve("Ed25519", &s::ED25519, key, text, proof),
        _ => return None,
    })
}

fn rsa(kind: &signature::RsaParameters, key: &Value, text: &[u8], proof: &[u8]) -> Option<()> {
    // Some providers write a leading zero.
    let number =
        |name| Some(Vec::from_iter(part(key, name)?.into_iter().skip_while(|it| *it == 0)));
    RsaPublicKeyComponents { n: number("n")?, e: number("e")? }.verify(kind, text, proof).ok()
}

fn curve(
    name: &str,
    kind: &'static dyn VerificationAlgorithm,
    key: &Value,
    text: &[u8],
    proof: &[u8],
) -> Option<()> {
    let x = part(key, "x").filter(|_| key["crv"] == name)?;
    // An uncompressed point, or else an Edwards key.
    let public = part(key, "y").map_or_else(|| x.clone(), |y| [&[4][..], &x, &y].concat());
    UnparsedPublicKey::new(kind, public).verify(text, proof).ok()
}

fn part(key: &Value, name: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok()
}

fn object(encoded: &str) -> Option<Value> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(encoded).ok()?).ok().filter(Value::is_object)
}

#[cfg(test)]
mod tests {
    use ring::signature::{Ed25519KeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    fn pair(seed: u8) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
    }

    fn token(header: &Value, claims: &Value, seed: u8) -> String {
        let signed = [header, claims].map(|it| URL_SAFE_NO_PAD.encode(it.to_string())).join(".");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(pair(seed).sign(signed.as_bytes())))
    }

    fn claims() -> Value {
        json!({"iss": "https://id", "aud": "meros", "sub": "1", "exp": 1_000, "nonce": "n"})
    }

    fn check(token: &str) -> Result<(), Fault> {
        let key = |seed, id, purpose| {
            let x = URL_SAFE_NO_PAD.encode(pair(seed).public_key());
            json!({"kid": id, "use": purpose, "crv": "Ed25519", "x": x})
        };
        let keys = [json!(7), key(1, "a", "sig"), key(2, "b", "sig"), key(3, "c", "enc")];
        let expected =
            Expected { issuer: "https://id", client_id: "meros", nonce: Some("n"), now: 1_000.0 };
        verify(token, &keys, &expected).map(drop)
    }

    #[test]
    fn only_a_signing_key_of_the_provider_counts() {
        for (header, seed, expected) in [
            (json!({"alg": "EdDSA", "kid": "a"}), 1, Ok(())),
            (json!({"alg": "EdDSA"}), 2, Ok(())),
            (json!({"alg": "EdDSA", "kid": "a"}), 2, Err(Fault::Signature)),
            (json!({"alg": "EdDSA", "kid": "c"}), 3, Err(Fault::Signature)),
            (json!({"alg": "EdDSA"}), 4, Err(Fault::Signature)),
            (json!({"alg": "ES256", "kid": "a"}), 1, Err(Fault::Signature)),
            (json!({"alg": "RS256", "kid": "a"}), 1, Err(Fault::Signature)),
            (json!({"alg": "HS256", "kid": "a"}), 1, Err(Fault::Algorithm)),
            (json!({"alg": "none"}), 1, Err(Fault::Algorithm)),
            (json!({"alg": "EdDSA", "crit": ["b64"]}), 1, Err(Fault::Malformed)),
            (json!([]), 1, Err(Fault::Malformed)),
        ] {
            assert_eq!(check(&token(&header, &claims(), seed)), expected, "{header}");
        }
        for text in ["", ".", "..", "a.b.c.d.e"] {
            assert_eq!(check(text), Err(Fault::Malformed), "{text}");
        }
    }

    #[test]
    fn a_token_must_be_current_and_for_this_sign_in() {
        for (changes, expected) in [
            (json!({"aud": ["meros"], "exp": 941, "nbf": 1_060}), Ok(())),
            (json!({"aud": ["api", "meros"], "azp": "meros"}), Ok(())),
            (json!({"aud": ["api", "meros"]}), Err(Fault::Audience)),
            (json!({"aud": "api", "azp": "meros"}), Err(Fault::Audience)),
            (json!({"azp": "api"}), Err(Fault::Audience)),
            (json!({"iss": "https://id/"}), Err(Fault::Issuer)),
            (json!({"exp": 940}), Err(Fault::Expired)),
            (json!({"exp": null}), Err(Fault::Malformed)),
            (json!({"nbf": 1_061}), Err(Fault::Early)),
            (json!({"nonce": null}), Err(Fault::Nonce)),
            (json!({"sub": ""}), Err(Fault::Malformed)),
        ] {
            let mut claims = claims();
            claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
            assert_eq!(check(&token(&json!({"alg": "EdDSA"}), &claims, 1)), expected, "{changes}");
        }
    }
}
