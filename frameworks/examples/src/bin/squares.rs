//! The framework of the tutorial: runs three tasks, and ends when they have.

use meros_proto::ids::TaskId;
use meros_proto::resources::{Resources, Role};
use meros_proto::{task_state, v1};
use meros_sdk::matching::Want;
use meros_sdk::offers::Offer;
use meros_sdk::scheduler::{Cluster, Handler, HandlerResult, Scheduler, command_task};

const TASKS: u64 = 3;

#[derive(Default)]
struct Squares {
    launched: u64,
    /// A set, because an update may arrive twice.
    ended: std::collections::BTreeSet<String>,
}

impl Handler for Squares {
    async fn offers(&mut self, cluster: &mut Cluster, offers: Vec<Offer>) -> HandlerResult {
        let resources = Resources::parse("cpus:0.1;mem:32", &Role::star())?;
        let want = Want { resources, ..Want::default() };
        for offer in offers {
            if self.launched < TASKS
                && let Ok(fit) = want.try_offer(&offer, &[])
            {
                self.launched += 1;
                let id = TaskId::parse(&format!("square-{}", self.launched))?;
                let command = format!("echo $(({0} * {0}))", self.launched);
                let task = command_task(&id, &offer, &fit.resources, &command);
                cluster.launch(offer, vec![task]).await?;
            }
        }
        cluster.want(TASKS - self.launched);
        Ok(())
    }

    async fn update(&mut self, cluster: &mut Cluster, status: &v1::TaskStatus) -> HandlerResult {
        println!("{} {}", status.task_id(), status.state().as_str_name());
        if task_state::is_terminal(status.state()) {
            self.ended.insert(status.task_id().to_owned());
        }
        if self.ended.len() as u64 == TASKS {
            cluster.finish();
        }
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let master = std::env::args().nth(1).ok_or("usage: squares HOST:PORT")?;
    Scheduler::ephemeral(&master, "squares").run(&mut Squares::default()).await?;
    Ok(())
}
