//! Join tokens: `meros1.<authority>.<party>.<secret>`.
//!
//! They contain the digest of the authority's certificate, so that a new host reveals the secret
//! only to a real master and not to a man in the middle.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as TEXT;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

use super::Party;

const FORMAT: &str = "meros1";

/// The SHA-256 digest of an authority's certificate in DER.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Digest([u8; SHA256_OUTPUT_LEN]);

impl Digest {
    pub fn of(certificate: &[u8]) -> Self {
        let digest = digest(&SHA256, certificate);
        Self(digest.as_ref().try_into().expect("SHA-256 is so long"))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&TEXT.encode(self.0))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Digest {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let digest = TEXT.decode(text).ok().and_then(|digest| digest.try_into().ok());
        digest.map(Self).ok_or(InvalidToken)
    }
}

/// Lets a host join as a master or an agent.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The authority to trust.
    pub authority: Digest,
    /// The kind of member that the host becomes.
    pub party: Party,
    /// Checked by the masters.
    pub secret: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a token has the form {FORMAT}.<authority>.<master or agent>.<secret>")]
pub struct InvalidToken;

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { authority, party, secret } = self;
        write!(f, "{FORMAT}.{authority}.{}.{secret}", party.as_str())
    }
}

/// Omits the secret, because configurations are logged.
impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({:?}, {:?})", self.authority, self.party)
    }
}

impl FromStr for JoinToken {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let parts: Vec<&str> = text.split('.').collect();
        let [FORMAT, authority, party, secret] = parts[..] else { return Err(InvalidToken) };
        let party = Party::parse(party).filter(|party| party.token() == *party);
        let (authority, party) = (authority.parse()?, party.ok_or(InvalidToken)?);
        match secret.is_empty() {
            true => Err(InvalidToken),
            false => Ok(Self { authority, party, secret: secret.to_owned() }),
        }
    }
}

/// A token with the address of a master: `TOKEN@HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invitation {
    pub token: JoinToken,
    /// `HOST:PORT` of a master, or of several separated by commas.
    pub master: String,
}

impl Invitation {
    pub fn masters(&self) -> impl Iterator<Item = &str> + Clone {
        self.master.split(',')
    }
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.token, self.master)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidInvitation {
    #[error("it has the form TOKEN@HOST:PORT, as `meros join-token` prints it")]
    Form,
    #[error(transparent)]
    Token(#[from] InvalidToken),
}

impl FromStr for Invitation {
    type Err = InvalidInvitation;

    fn from_str(text: &str) -> Result<Self, InvalidInvitation> {
        let (token, master) = text.trim().split_once('@').ok_or(InvalidInvitation::Form)?;
        let token = token.parse()?;
        let is_address = |master: &str| {
            master.rsplit_once(':').is_some_and(|(host, port)| {
                !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
            })
        };
        if master.split(',').all(is_address) {
            Ok(Self { token, master: master.to_owned() })
        } else {
            Err(InvalidInvitation::Form)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_printed_form_can_be_parsed() {
        let token = JoinToken {
            authority: Digest::of(b"an authority"),
            party: Party::Agent,
            secret: "s3cret".to_owned(),
        };
        let text = format!("{token}@[::1]:5050");
        let invitation: Invitation = text.parse().expect("it was just printed");
        assert_eq!((&invitation.token, invitation.master.as_str()), (&token, "[::1]:5050"));
        assert_eq!(invitation.to_string(), text);
        assert!(!format!("{invitation:?}").contains("s3cret"));
        for (wrong, why) in [
            (token.to_string(), "TOKEN@HOST:PORT"),
            (format!("{token}@host"), "TOKEN@HOST:PORT"),
            (format!("{token}@host,other:5050"), "TOKEN@HOST:PORT"),
            (format!("{token}@host:0"), "TOKEN@HOST:PORT"),
            (text.replace("agent", "king"), "a token has the form"),
            (text.replace("meros1", "meros2"), "a token has the form"),
            (text.replace("s3cret", ""), "a token has the form"),
            (text.replacen("meros1.", "meros1.x", 1), "a token has the form"),
        ] {
            let error = wrong.parse::<Invitation>().expect_err(&wrong).to_string();
            assert!(error.contains(why), "{wrong}: {error}");
        }
    }
}
