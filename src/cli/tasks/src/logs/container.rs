//! Prints the output of a container that is no task's own. Its agent, not the master, reports its end.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::container_ids::Located;
use meros_cli_shared::failure::Failure;
use meros_sdk::http::StatusCode;
use serde_json::json;

use super::{Followers, Options, Output, Style};

pub(super) async fn print(
    master: &Api,
    found: &Located,
    options: Options,
    style: Style,
) -> Result<(), Failure> {
    if options.lines.previous {
        return Err(Failure::new(format!(
            "--previous is for tasks, and {} is a container",
            found.id
        )));
    }
    let mut followers = Followers::new(master, false);
    followers.begin(vec![Output::new(found.into(), style, None)], options.follows()).await?;
    let agent = found.agent.api().without_timeout();
    let end = async {
        let wait = json!({"container_id": found.id.to_proto()});
        tokio::select! {
            ended = agent.operator_call("wait_container", wait) => ended.err(),
            () = options.lines.end() => None,
        }
    };
    // A nested container is forgotten when its parent ends.
    let failure =
        followers.during(end).await.flatten().filter(|it| !it.has_status(StatusCode::NOT_FOUND));
    followers.finish().await?;
    failure.map_or(Ok(()), |it| Err(it.about(&format!("wait for the end of {}", found.id))))
}
