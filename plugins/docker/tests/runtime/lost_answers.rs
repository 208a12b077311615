//! Answers that are lost or odd, from a mock of the daemon.

use meros_proto::containers::ExitStatus;
use meros_test_kit::until_true;
use serde_json::json;

use crate::agent::{Agent, exit};
use crate::mock::{Fault, Mock};

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_answer_starts_nothing_twice() {
    use Fault::{LoseAnswer, LoseRequest};
    for faults in [
        &[][..],
        &[("/containers/create", LoseAnswer)],
        &[("/containers/create", LoseRequest)],
        &[("/start", LoseAnswer)],
        &[("/start", LoseRequest)],
        &[("/start", LoseRequest), ("/start", LoseAnswer), ("/json", LoseRequest)],
        &[("/attach", LoseRequest)],
        &[("/wait", LoseAnswer), ("/json", LoseRequest)],
    ] {
        let mock = Mock::start(faults);
        let mut agent = Agent::start(&mock.socket(), "--docker-remove-delay=0secs");
        let id = agent.run("a", "true");
        assert_eq!(agent.started().await, 42, "{faults:?}");
        assert!(agent.sandbox("a").join("stdout").exists(), "{faults:?}");
        mock.exit();
        assert_eq!(agent.exit().await, exit(ExitStatus::Code(3)), "{faults:?}");
        assert_eq!(agent.read("a", "stdout"), "bye\n", "{faults:?}");
        agent.runtime.forget(id);
        until_true("the container is removed", async || mock.count("DELETE") == 1).await;
        assert!(agent.is_silent(), "{faults:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_odd_answer_fails_the_launch_and_no_more() {
    for (request, odd) in [
        ("/containers/create", "[]"),
        ("/containers/create", "no JSON at all"),
        ("/containers/create", r#"{"Id": 5}"#),
    ] {
        let mock = Mock::start(&[(request, Fault::Answer(odd))]);
        let mut agent = Agent::start(&mock.socket(), "");
        agent.run("a", "true");
        let failure = agent.failure().await;
        assert!(failure.contains("unexpected answer"), "{failure}");
        assert_eq!(mock.count("DELETE"), 1, "{odd}");
        let id = agent.launch("b", json!({"value": "true"}), json!({}));
        agent.started().await;
        mock.exit();
        assert_eq!(agent.exit().await, exit(ExitStatus::Code(3)));
        agent.runtime.forget(id);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_of_others_is_left_alone() {
    let mock = Mock::with_foreign_container();
    let mut agent = Agent::start(&mock.socket(), "--docker-daemon-timeout=1secs");
    let id = agent.run("a", "true");
    assert_eq!(agent.failure().await, "Failed to create the container: the name is in use");
    assert_eq!(agent.runtime.recover(vec![id]).await, []);
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    assert_eq!(mock.count("DELETE"), 0);
}
