//! Follows the pulls of images at the agents that a command waits for.
//!
//! This is only for show: an agent that can't be reached has no lines.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use futures_util::stream::{self, LocalBoxStream, SelectAll, StreamExt};
use meros_api::hosts::{Pull, PullEvent};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::agents::Agents;
use crate::client::api::Api;
use crate::client::streams::Events;
use crate::output::terminal::escape;

/// More would be more lines than anybody reads.
const AGENTS_MAX: usize = 16;
/// A pull that doesn't reach its next tenth gets a line after so long.
const QUIET_MAX: Duration = Duration::from_secs(5);

pub struct Pulls {
    master: String,
    /// Agents' ids, with the images that were asked for.
    followed: BTreeSet<(String, String)>,
    /// The agents' events, with their host names.
    events: SelectAll<LocalBoxStream<'static, (String, PullEvent)>>,
    /// The last line of each host and image.
    shown: BTreeMap<(String, String), Shown>,
}

struct Shown {
    line: String,
    /// What has to change for a new line at once.
    stage: String,
    at: Instant,
}

impl Pulls {
    pub fn new(master: &str) -> Self {
        let (followed, events, shown) = Default::default();
        Self { master: master.to_owned(), followed, events, shown }
    }

    /// Asks the agent `after` this time. Doesn't wait, and ignores what is followed already.
    pub fn follow(&mut self, agent: &str, images: &BTreeSet<&str>, after: Duration) {
        let images = Vec::from_iter(images.iter().copied()).join(",");
        if images.is_empty()
            || agent.is_empty()
            || self.followed.len() == AGENTS_MAX
            || !self.followed.insert((agent.to_owned(), images.clone()))
        {
            return;
        }
        let opened = stream::once(open(self.master.clone(), agent.to_owned(), images, after));
        let read = |opened| {
            stream::unfold(opened, async |opened: Option<(String, Events)>| {
                let (host, mut events) = opened?;
                let event = next_event(&mut events).await?;
                Some(((host.clone(), event), Some((host, events))))
            })
        };
        self.events.push(opened.flat_map(read).boxed_local());
    }

    /// The agent may have restarted, which has ended its events.
    pub fn forget(&mut self, agent: &str) {
        self.followed.retain(|(followed, _)| followed != agent);
    }

    /// Prints lines until `work` is done.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>, print: impl Fn(&str)) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            let (host, event) = tokio::select! {
                done = &mut work => return done,
                Some(next) = self.events.next() => next,
            };
            let lines = event.pulls.iter().filter_map(|it| self.line(&host, it, Instant::now()));
            lines.for_each(|line| print(&escape(&line)));
        }
    }

    /// A line for each pull of `images` that these agents have under way. `None`: none of those asked has told.
    pub async fn current(
        master: &str,
        agents: BTreeSet<&str>,
        images: &BTreeSet<&str>,
    ) -> Option<Vec<String>> {
        let images = &Vec::from_iter(images.iter().copied()).join(",");
        let first_event = async |agent: &str| {
            let (host, mut events) =
                open(master.to_owned(), agent.to_owned(), images.clone(), Duration::ZERO).await?;
            Some((host, next_event(&mut events).await?))
        };
        let asked = agents.into_iter().take(if images.is_empty() { 0 } else { AGENTS_MAX });
        let answers =
            join_all(asked.map(|it| tokio::time::timeout(QUIET_MAX, first_event(it)))).await;
        if !answers.is_empty() && !answers.iter().any(|it| matches!(it, Ok(Some(_)))) {
            return None;
        }
        let mut lines = Vec::new();
        for (host, event) in answers.into_iter().flatten().flatten() {
            lines.extend(event.pulls.iter().map(|pull| {
                let progress =
                    describe(pull).map_or("waiting for the registry".to_owned(), |it| it.0);
                format!("pulling {} on {host}: {progress}", pull.image.as_str())
            }));
        }
        Some(lines)
    }

    fn line(&mut self, host: &str, pull: &Pull, now: Instant) -> Option<String> {
        let (image, (line, stage)) = (pull.image.as_str(), describe(pull)?);
        let key = (host.to_owned(), image.to_owned());
        let is_known = |last: &Shown| {
            last.line == line || (last.stage == stage && now.duration_since(last.at) < QUIET_MAX)
        };
        if self.shown.get(&key).is_some_and(is_known) {
            return None;
        }
        let whole = format!("pulling  {image} on {host}: {line}");
        self.shown.insert(key, Shown { line, stage, at: now });
        Some(whole)
    }
}

async fn open(
    master: String,
    agent: String,
    images: String,
    after: Duration,
) -> Option<(String, Events)> {
    tokio::time::sleep(after).await;
    let (master, encoded) = (Api::master(&master), |it| utf8_percent_encode(it, NON_ALPHANUMERIC));
    let agents =
        Agents::at(&master, &format!("/slaves?slave_id={}", encoded(&agent))).await.ok()?;
    let agent = agents.find(&agent)?;
    // The credential is not sent in plain text unless the master gets it that way.
    if master.address().starts_with("https://") && agent.api_address().tls_as.is_none() {
        return None;
    }
    let api = agent.api();
    let stream = api.events(&format!("/pulls?images={}", encoded(&images))).await?;
    Some((agent.hostname.clone(), Events::new(stream)))
}

async fn next_event(events: &mut Events) -> Option<PullEvent> {
    serde_json::from_value(events.next().await.ok()??).ok()
}

/// A line and its stage. `None`: there is nothing to say yet.
fn describe(pull: &Pull) -> Option<(String, String)> {
    let Pull { layers, layers_unpacked: unpacked, bytes, bytes_downloaded: downloaded, .. } = *pull;
    let megabytes = |bytes| bytes as f64 / 1e6;
    let line = match &pull.retry {
        Some(why) => format!("trying again: {why}"),
        None if downloaded < bytes => {
            let line =
                format!("{:.1} of {:.1} MB downloaded", megabytes(downloaded), megabytes(bytes));
            return Some((line, (downloaded.saturating_mul(10) / bytes).to_string()));
        }
        None if layers > 0 => format!("{unpacked} of {layers} layers unpacked"),
        None => return None,
    };
    Some((line.clone(), line))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_pull_gets_a_line_for_each_tenth_and_when_it_is_slow() {
        let (mut pulls, began) = (Pulls::new(""), Instant::now());
        for (seconds, megabytes, unpacked, retry, expected) in [
            (0, 1, 0, None, "1.0 of 50.0 MB downloaded"),
            (1, 2, 0, None, ""),
            (2, 5, 0, None, "5.0 of 50.0 MB downloaded"),
            (8, 6, 0, None, "6.0 of 50.0 MB downloaded"),
            (9, 6, 0, Some("429"), "trying again: 429"),
            (20, 6, 0, Some("429"), ""),
            (21, 50, 1, None, "1 of 2 layers unpacked"),
        ] {
            let pull = Pull {
                image: "a:1".to_owned(),
                layers: 2,
                layers_unpacked: unpacked,
                retry: retry.map(str::to_owned),
                bytes: 50_000_000,
                bytes_downloaded: megabytes * 1_000_000,
            };
            let line = pulls.line("node", &pull, began + Duration::from_secs(seconds));
            assert_eq!(
                line.unwrap_or_default().trim_start_matches("pulling  a:1 on node: "),
                expected
            );
        }
        assert_eq!(pulls.line("node", &Pull::default(), began), None);
    }
}
