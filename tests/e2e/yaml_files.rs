//! Definitions in YAML, and the files of `meros app init` and `meros job init`.

use serde_json::json;

use crate::app_options::shell;
use crate::app_waiting::check;
use crate::cluster::Dev;
use crate::http::Api;
use crate::jobs::start;
use crate::marathon::{healthy, ids, running};
use crate::process::Ended;

async fn run(dev: &Dev, batch: &Api, line: &str) -> Ended {
    shell(dev, &format!("export MEROS_BATCH={}; {line}", batch.address)).await
}

#[tokio::test]
async fn the_files_of_init_run_and_their_examples_are_valid() {
    let (dev, batch) = start().await;
    dev.is_whole().await;
    let line =
        "meros app init; meros job init; meros apply --monitor 0s -f .; meros job run example";
    check(&run(&dev, &batch, line).await, 0, &["create /example", "hello from run "]);
    healthy(&dev.marathon, "example", 1).await;
    check(&run(&dev, &batch, "meros app init").await, 1, &["app.yaml exists"]);
    for options in ["", "--image nginx:1.27"] {
        let line = format!(
            "for kind in app job; do meros $kind init --name 7 {options} -; echo ---; done \
             | sed -E 's/^( *)#([a-z]|  )/\\1\\2/' | tee all | meros apply --dry-run -f -; cat all"
        );
        let ended = run(&dev, &batch, &line).await;
        check(&ended, 0, &["create /7", "create 7", "\nrollout:", "\n  - {cron:"]);
        assert_eq!(ended.stderr, "");
    }
    dev.stop().await;
}

#[tokio::test]
async fn several_documents_are_applied_together_and_printed_yaml_is_valid_input() {
    let (dev, batch) = start().await;
    dev.is_whole().await;
    let good = "\
id: web
cmd: exec sleep 1000
cpus: 100m
mem: 0.125g
env: {VERSION: 1.10, DEBUG: no}
---
id: pod
containers:
  - {name: a, resources: {cpus: 0.1, mem: 32m}, exec: {command: {shell: exec sleep 1000}}}
---
id: report
task: {cmd: true, timeLimitSeconds: 1m30s}
";
    for (more, says) in [
        ("id: bad\ncmd: x\ncpus: many", "all.yaml:16:1: /bad: /cpus: must be a number"),
        ("id: bad\ntask:\n  cpu: 1", "all.yaml:16:3: bad: /task/cpu: is unknown"),
        ("id: bad\ncmd: x\nschedule: '@daily'", "all.yaml:16:1: bad has \"schedule\""),
        ("id: bad\nimage: nginx", "/image: is ignored; did you mean 'container.docker.image'?"),
        (
            "id: bad\nreplicas: 2",
            "all.yaml:15:1: /bad: /replicas: is ignored; did you mean 'instances'?",
        ),
        ("services: {web: {image: nginx}}", "`meros compose -f all.yaml up`"),
    ] {
        dev.home.write("all.yaml", format!("{good}---\n{more}\n"));
        check(&run(&dev, &batch, "meros apply -f all.yaml").await, 1, &[says]);
    }
    assert_eq!(dev.marathon.get("/v2/apps").await["apps"], json!([]));
    assert_eq!(dev.marathon.get("/v2/pods").await, json!([]));
    assert_eq!(batch.get("/v1/batch/jobs").await["jobs"], json!([]));

    dev.home.write("all.yaml", good);
    check(&run(&dev, &batch, "meros apply --monitor 0s -f all.yaml").await, 0, &["create /pod"]);
    let app = &dev.marathon.get("/v2/apps/web").await["app"];
    let wanted = json!([0.1, 128, {"VERSION": "1.10", "DEBUG": "no"}]);
    assert_eq!(json!([app["cpus"], app["mem"], app["env"]]), wanted);
    assert_eq!(batch.get("/v1/batch/jobs/report").await["task"]["timeLimitSeconds"], 90);

    let tasks = ids(&running(&dev.marathon, "web", 1).await);
    for printers in ["'app list' pods 'job list'", "'app show web' 'job show report'"] {
        let line = format!(
            "for it in {printers}; do meros $it -o yaml; done | meros apply --monitor 0s -f -"
        );
        let ended = run(&dev, &batch, &line).await;
        check(&ended, 0, &["no differences"]);
        assert_eq!(ended.stderr, "");
    }
    assert_eq!(ids(&running(&dev.marathon, "web", 1).await), tasks);
    let line = "meros job show report -o yaml | meros job submit -";
    check(&run(&dev, &batch, line).await, 0, &["submitted report"]);
    dev.stop().await;
}

#[tokio::test]
async fn a_job_from_a_command_can_have_a_name_and_a_schedule() {
    let (dev, batch) = start().await;
    let line = "meros job run --name yearly --cron '0 3 29 2 *' --time-zone +02:00 -- echo leap";
    check(&run(&dev, &batch, line).await, 0, &["submitted yearly; next run: ", "-02-29"]);
    let job = batch.get("/v1/batch/jobs/yearly").await;
    assert!(job["deleteAfterSeconds"].is_null() && job["status"]["lastRun"].is_null(), "{job}");
    check(&run(&dev, &batch, "meros job run --name yearly -- true").await, 1, &["yearly exists"]);
    check(&run(&dev, &batch, "meros job run yearly").await, 0, &["leap\n"]);
    check(
        &run(&dev, &batch, "meros job run --name once -- echo now").await,
        0,
        &["of once", "now\n"],
    );
    check(&run(&dev, &batch, "meros job run --cron often -- true").await, 1, &["--cron: "]);

    dev.home.write(
        "two",
        "[{\"id\": \"a\"}, {\"id\": \"b\"}]"
            .replace('}', r#", "priorityClass": "x", "task": {"cmd": "true"}}"#),
    );
    let ended = run(&dev, &batch, "meros job submit two").await;
    assert_eq!(ended.stderr.matches("no priority class x").count(), 1, "{ended:?}");
    dev.stop().await;
}
