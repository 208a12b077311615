//! Requests to a URL that a user has chosen.

use std::str::FromStr;
use std::sync::LazyLock;

use meros_runtime::client::outside;
use meros_runtime::tls::public::client_config;
use reqwest::{Client, RequestBuilder, Url};
use serde_json::Value;

use crate::error::{BadRecipient, SendError, in_time, is_short_line};
use crate::hosts::{AllowedHost, Destination};

/// The longest `content` that Discord takes, here in units of UTF-16, which is the stricter way to count.
const CONTENT_UNITS_MAX: usize = 2_000;

static TLS: LazyLock<rustls::ClientConfig> = LazyLock::new(client_config);

/// It has no `Debug`, so that its URL gets into no log.
pub struct Webhook {
    url: Url,
    pub destination: Destination,
}

impl FromStr for Webhook {
    type Err = BadRecipient;

    fn from_str(text: &str) -> Result<Self, BadRecipient> {
        let url = Url::parse(text).ok().filter(|_| is_short_line(text)).ok_or(BadRecipient::Url)?;
        Ok(Self { destination: Destination::of_url(&url)?, url })
    }
}

impl Webhook {
    /// `credentials` are `USER:PASSWORD`, for basic authentication. They may also be in the URL.
    pub async fn post(
        &self,
        allowed: &[AllowedHost],
        credentials: Option<&str>,
        body: &Value,
    ) -> Result<(), SendError> {
        let request = |client: Client| {
            let request = client.post(self.url.clone()).header("content-type", "application/json");
            let request = request.body(body.to_string());
            match credentials.map(|text| text.split_once(':').unwrap_or((text, ""))) {
                Some((user, password)) => request.basic_auth(user, Some(password)),
                None => request,
            }
        };
        in_time(self.send(allowed, request)).await
    }

    pub async fn get(&self, allowed: &[AllowedHost]) -> Result<(), SendError> {
        in_time(self.send(allowed, |client| client.get(self.url.clone()))).await
    }

    async fn send(
        &self,
        allowed: &[AllowedHost],
        request: impl FnOnce(Client) -> RequestBuilder,
    ) -> Result<(), SendError> {
        let (host, addresses) = (&self.destination.host, self.destination.resolve(allowed).await?);
        let failed = |error: reqwest::Error| SendError::temporary(host, &error.without_url());
        let client = outside::builder(TLS.clone())
            .user_agent(meros_proto::versions::SERVER_HEADER)
            .resolve_to_addrs(host, &addresses)
            .no_proxy()
            .build()
            .map_err(failed)?;
        let status = request(client).send().await.map_err(failed)?.status();
        let refusal = || SendError::Status { host: host.clone(), status };
        status.is_success().then_some(()).ok_or_else(refusal)
    }
}

/// Makes chat servers show `text` as it is: a task's message must neither mention anybody nor disguise a link.
pub fn chat_text(text: &str) -> String {
    defuse(&text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"))
}

/// The same for Discord's field `content`. Discord knows no entities, and refuses a longer text.
pub fn chat_content(text: &str) -> String {
    let mut content = defuse(text);
    if content.encode_utf16().count() > CONTENT_UNITS_MAX {
        let mut units = 0;
        content.retain(|character| {
            units += character.len_utf16();
            units < CONTENT_UNITS_MAX
        });
        content.push('…');
    }
    content
}

/// Mattermost and Discord have no escapes for mentions and links, so a space without width breaks them up.
fn defuse(text: &str) -> String {
    text.replace('@', "@\u{200b}").replace("](", "]\u{200b}(")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chat_servers_find_no_mention_and_no_link_in_a_text() {
        let text = chat_text("<!channel> & @all [docs](https://a.test)");
        assert_eq!(text, "&lt;!channel&gt; &amp; @\u{200b}all [docs]\u{200b}(https://a.test)");
    }

    #[test]
    fn discord_gets_no_entity_no_mention_and_no_more_than_it_takes() {
        assert_eq!(chat_content("a & <@1> [b](c)"), "a & <@\u{200b}1> [b]\u{200b}(c)");
        assert_eq!(chat_content(&"a".repeat(CONTENT_UNITS_MAX)), "a".repeat(CONTENT_UNITS_MAX));
        for long in ["a", "@", "🔥"].map(|part| chat_content(&part.repeat(CONTENT_UNITS_MAX + 1)))
        {
            assert!(long.encode_utf16().count() <= CONTENT_UNITS_MAX && long.ends_with('…'));
        }
    }
}
