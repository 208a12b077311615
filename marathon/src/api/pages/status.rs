//! Shows the status of an app or group.

use maud::Html;
use meros_web::show;

use crate::api::status::Status;

pub(super) fn bar(status: &Status) -> Html {
    let parts = [("good", status.serving), ("bad", status.unhealthy), ("busy", status.starting)];
    let mut text = format!("{} of {} up", show::count(status.serving), show::count(status.wanted));
    if status.to_update > 0 {
        text += &format!(
            ", {} of {} updated",
            show::count(status.updated),
            show::count(status.to_update)
        );
    }
    show::bar(&text, &parts.map(|(tone, count)| (tone, count as f64)), status.wanted as f64)
}

pub(super) fn allocated(status: &Status) -> String {
    if status.cpus + status.mem > 0.0 { show::size(status.cpus, status.mem) } else { String::new() }
}
