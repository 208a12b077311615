//! Where an image may be, in the order in which it is looked for.
//!
//! The path of a mirror's URL is tried as the prefix of a reverse proxy (`/ghcr/v2/NAME`), and then
//! as a project of Harbor or ECR (`/v2/ghcr/NAME`). `--docker-registry` never falls back to Docker
//! Hub, where anybody could publish an image under the operator's names.

use std::io;
use std::str::FromStr;

use reqwest::Url;

use super::transport::host_and_port;
use crate::settings::{Settings, Source};
use meros_proto::image_name::{DEFAULT_REGISTRY, ImageName, same_registry};

/// A host that is asked before a registry: `[REGISTRY=]URL`.
#[derive(Debug, Clone)]
pub struct Mirror {
    registry: String,
    url: Url,
}

/// One host, and the paths that the image may have there.
#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) url: Url,
    /// For a host that turns out to have no HTTPS.
    pub(super) plain: Option<Url>,
    /// What stands before `/v2/`, and the repository's name. There is at least one.
    pub(super) places: Vec<(String, String)>,
    /// For a mirror: the registry that it stands for, which one of several needs to know.
    pub(super) mirrored: Option<String>,
    /// It stands for the masters.
    pub(super) is_cluster: bool,
}

/// The mirrors of an image's registry, and then that itself unless it is a directory.
pub(super) fn endpoints(settings: &Settings, image: &ImageName) -> io::Result<Vec<Endpoint>> {
    let repository = image.repository();
    if image.is_of_cluster() {
        let url = parse_url(image.registry()).map_err(io::Error::other)?;
        return Ok(vec![Endpoint { is_cluster: true, ..Endpoint::new(&url, &[&repository]) }]);
    }
    let mirrors =
        settings.mirrors.iter().filter(|it| same_registry(&it.registry, image.registry()));
    let mirror = |it: &Mirror| Endpoint {
        mirrored: Some(it.registry.clone()),
        ..Endpoint::new(&it.url, &[&repository])
    };
    let mut all = Vec::from_iter(mirrors.map(mirror));
    match settings.replacement_for(image) {
        Some(Source::Directory(_)) => {}
        // A mirror has `library/nginx`; a private registry that Mesos used has `nginx`.
        Some(Source::Registry(url)) if !image.to_pull().0.contains('/') => {
            all.push(Endpoint::new(url, &[&repository, image.to_pull().0]));
        }
        Some(Source::Registry(url)) => all.push(Endpoint::new(url, &[&repository])),
        None => {
            let is_hub = image.is_of_default_registry();
            let host = if is_hub { "registry-1.docker.io" } else { image.registry() };
            all.push(Endpoint::new(&parse_url(host).map_err(io::Error::other)?, &[&repository]));
        }
    }
    Ok(all)
}

impl Endpoint {
    /// A path in `url` may be a project of Harbor, ECR or Artifact Registry, which belongs into the
    /// repository's name, or a prefix of a reverse proxy.
    fn new(url: &Url, names: &[&str]) -> Self {
        let path = url.path().trim_end_matches('/');
        let project = format!("{path}/");
        let ways = match project.split_once("/v2/") {
            Some((prefix, project)) => vec![(prefix, project)],
            None if path.is_empty() => vec![("", "")],
            None => vec![(path, ""), ("", &project[1..])],
        };
        let places = names.iter().flat_map(|name| {
            ways.iter()
                .map(move |(prefix, project)| ((*prefix).to_owned(), format!("{project}{name}")))
        });
        let mut plain = url.clone();
        let plain = (url.scheme() == "https" && plain.set_scheme("http").is_ok()).then_some(plain);
        Self {
            url: url.clone(),
            plain,
            places: places.collect(),
            mirrored: None,
            is_cluster: false,
        }
    }

    pub(super) fn host(&self) -> &str {
        host_and_port(&self.url)
    }
}

impl FromStr for Mirror {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (registry, url) =
            text.trim().split_once('=').unwrap_or((DEFAULT_REGISTRY, text.trim()));
        if !ImageName::parse(&format!("{registry}/a")).is_ok_and(|it| it.registry() == registry) {
            return Err(format!("{registry:?} is not the host of a registry, such as ghcr.io"));
        }
        match parse_url(url)? {
            parsed if matches!(parsed.scheme(), "http" | "https") && !url.starts_with('/') => {
                Ok(Self { registry: registry.to_owned(), url: parsed })
            }
            _ => Err(format!("{url:?} is not an http or https URL")),
        }
    }
}

/// The scheme is `https` unless it names one.
pub(crate) fn parse_url(text: &str) -> Result<Url, String> {
    let whole = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
    Url::parse(&whole).map_err(|error| format!("{text:?} is not a URL: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mirrors_come_first_and_a_replacement_never_falls_back() {
        for (mirrors, replacement, image, expected) in [
            ("", "", "a", "registry-1.docker.io/v2/library/a"),
            ("m.io", "", "index.docker.io/b/a", "m.io/v2/b/a registry-1.docker.io/v2/b/a"),
            ("m.io r.io=n.io/v2/p/", "", "r.io/a", "n.io/v2/p/a r.io/v2/a"),
            ("r.io=m.io/p", "", "r.io/a", "m.io/p/v2/a m.io/v2/p/a r.io/v2/a"),
            ("", "own.io", "a", "own.io/v2/library/a own.io/v2/a"),
            ("m.io", "/images", "a", "m.io/v2/library/a"),
            ("", "own.io", "r.io/a", "r.io/v2/a"),
        ] {
            let settings = Settings {
                mirrors: mirrors.split_whitespace().map(|it| it.parse().expect(it)).collect(),
                default_source: Some(replacement)
                    .filter(|it| !it.is_empty())
                    .and_then(|it| it.parse().ok()),
                ..Settings::default()
            };
            let all = endpoints(&settings, &ImageName::parse(image).expect(image)).expect("valid");
            let urls = all.iter().flat_map(|it| {
                it.places.iter().map(|(prefix, name)| format!("{}{prefix}/v2/{name}", it.host()))
            });
            assert_eq!(Vec::from_iter(urls).join(" "), expected);
        }
        for text in ["", "/images", "ftp://m.io", "library=m.io", "r.io/a=m.io"] {
            assert!(text.parse::<Mirror>().is_err(), "{text}");
        }
    }
}
