//! What needs attention, and the receivers that hear of it.

use maud::{Html, html};
use meros_objects::kinds::alert_receiver::{ClusterReceiver, Receiver};
use meros_objects::{Object, Spec};
use meros_web::{Button, Page, cells, show, url};

use super::context::Context;
use super::{attention, live, new_objects, objects};
use crate::paths::Route;

pub(super) fn list(cx: &Context) -> Page {
    let all =
        [Receiver::KIND, ClusterReceiver::KIND].map(|it| objects::visible(cx, it.name)).concat();
    let columns = ["Name", "Namespace", "State", "To", "Firing", "Last sent", "Actions"];
    let table =
        cx.table("Receivers", &columns).or("No receiver that you may see gets these alerts.");
    new_objects::offer(cx, Page::section("Alerts"), Receiver::KIND.name)
        .follows(live::OF_ALL)
        .with(attention::list(cx))
        .with(table.rows(all, |it| row(cx, &it)))
}

fn row(cx: &Context, receiver: &Object) -> Vec<Html> {
    let (key, status) = (&receiver.key, receiver.receiver_status());
    let trouble = receiver.receiver_trouble();
    let state = show::state(if trouble.is_some() { "failing" } else { "active" });
    let addresses = receiver.receiver().unwrap_or_default().to;
    let firing = status.alerts.iter().filter(|it| it.ended.is_none()).map(|it| &it.name);
    let mut named = vec![("name", &*key.name), ("namespace", &key.namespace)];
    named.retain(|it| !it.1.is_empty());
    let test = Button::new("Send a test", "POST", url(Route::AlertsTest.path(), &named));
    cells![
        key.name,
        key.namespace,
        show::described(state, &trouble.unwrap_or_default()),
        html! { (status.host) (show::list(addresses)) },
        show::list(firing),
        objects::time(status.last_sent.as_deref()),
        html! { @if objects::may_change(cx, key) { div.buttons { (test) (objects::remove(key)) } } },
    ]
}
