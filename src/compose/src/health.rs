//! A service's `healthcheck`.

use meros_draft::health::Timing;
use meros_draft::units::duration;
use meros_proto::labels::IMAGE_HEALTHCHECK;

use crate::defaults::Defaults;
use crate::node::{Content, Node, count};
use crate::report::Checked;
use crate::service::Service;

pub(crate) fn map(service: &mut Service<'_>) -> Checked {
    let Some(check) = service.node.get("healthcheck") else { return of_image(service, None) };
    let known = "test interval timeout retries start_period start_interval disable";
    service.report.keys(check, known, "")?;
    if check.is_on("disable")? {
        return Ok(());
    }
    let Some(test) = check.get("test") else { return of_image(service, Some(check)) };
    let words = check.items_at("test")?.iter().map(Node::text).collect::<Checked<Vec<_>>>()?;
    let (command, has_shell) = match (&test.content, &words[..]) {
        (Content::List(_), []) => return of_image(service, Some(check)),
        (Content::List(_), ["NONE", ..]) => return Ok(()),
        (Content::List(_), ["CMD-SHELL", rest @ ..]) if !rest.is_empty() => (rest.join(" "), true),
        (Content::List(_), ["CMD", rest @ ..]) if !rest.is_empty() => {
            let line =
                shlex::try_join(rest.iter().copied()).map_err(|error| test.message(error))?;
            (line, false)
        }
        (Content::Text(command), _) => (command.clone(), true),
        _ => return Err(test.message("must be NONE, or CMD or CMD-SHELL and a command")),
    };
    let mut definition = timing(check)?.command_check(&command);
    if !has_shell {
        definition.command.shell.set(false);
    }
    // Docker Compose replaces no unhealthy container. The retries then only delay each verdict.
    if service.defaults == Defaults::Compose {
        let retries = std::mem::take(&mut *definition.max_consecutive_failures);
        let more = definition.interval_seconds.saturating_mul(retries - 1);
        let grace = definition.grace_period_seconds.saturating_add(more);
        definition.grace_period_seconds.set(grace);
        // The label would restart a deployed service whose check is unchanged.
        let deployed = service.deployed.without_retries.get(service.name).copied();
        if check.get("retries").is_some() && deployed != Some(grace) {
            service.label(IMAGE_HEALTHCHECK, &format!("retries={retries}"));
        }
    }
    service.edit(check).health_checks.set([definition]);
    Ok(())
}

/// The image's own check, with the times of `check`.
fn of_image(service: &mut Service<'_>, check: Option<&Node>) -> Checked {
    let usual = match service.defaults {
        Defaults::Compose => "kill=false",
        Defaults::Swarm => "",
    };
    let timing = check.map(timing).transpose()?.unwrap_or_default();
    service.label(IMAGE_HEALTHCHECK, &timing.image_label(usual));
    Ok(())
}

fn timing(check: &Node) -> Checked<Timing> {
    Ok(Timing {
        interval: check.parse_at("interval", duration)?,
        timeout: check.parse_at("timeout", duration)?,
        retries: check.parse_at("retries", count)?,
        start_period: check.parse_at("start_period", duration)?,
        start_interval: check.parse_at("start_interval", duration)?,
    })
}
