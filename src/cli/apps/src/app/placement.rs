//! `--placement`, `--rebalance`, `--affinity` and `--anti-affinity`.

use meros_draft::json::text;
use meros_draft::{Draft, push};
use meros_proto::labels::PLACEMENT;
use serde_json::{Value, json};

/// Which of the agents that meet the constraints an instance goes to.
#[derive(Debug, clap::Args)]
pub(super) struct PlacementFlags {
    /// Spread instances over the agents, or pack them onto the most loaded ones [default: spread]
    #[arg(long, help_heading = "Placement", value_name = "STRATEGY", value_parser = ["spread", "pack"])]
    placement: Option<String>,
    /// Run on the agents of another app, or on those with the same value of a field
    #[arg(long, help_heading = "Placement", value_name = RULE, value_parser = rule)]
    affinity: Vec<Value>,
    /// Keep away from the agents of another app, or from those with the same value of a field
    #[arg(long, help_heading = "Placement", value_name = RULE, value_parser = rule)]
    anti_affinity: Vec<Value>,
    /// Move running instances to keep them evenly spread; --rebalance=false turns it off
    #[arg(long, help_heading = "Placement", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    rebalance: Option<bool>,
}

const RULE: &str = "APP[,field=NAME][,preferred]";

impl PlacementFlags {
    /// A rule replaces the earlier ones about the same app and field.
    pub(super) fn apply(&self, draft: &mut Draft) {
        let mut placement = draft.extension(&draft.placement, PLACEMENT);
        let mut option = None;
        if let Some(strategy) = &self.placement {
            placement.insert("strategy".to_owned(), json!(strategy));
            option = Some("--placement");
        }
        if let Some(rebalance) = self.rebalance {
            placement.insert("rebalance".to_owned(), json!(rebalance));
            option = Some("--rebalance");
        }
        let affinities = self.affinity.iter().map(|rule| (rule, "affinity", "--affinity"));
        let anti = self.anti_affinity.iter().map(|rule| (rule, "antiAffinity", "--anti-affinity"));
        for (rule, key, flag) in affinities.chain(anti) {
            for key in ["affinity", "antiAffinity"] {
                if let Some(Value::Array(all)) = placement.get_mut(key) {
                    all.retain(|old| app_of(old) != app_of(rule) || old["field"] != rule["field"]);
                }
            }
            if let Value::Array(all) = placement.entry(key).or_insert(json!([])) {
                push(all, rule.clone());
            }
            option = Some(flag);
        }
        if let Some(option) = option {
            draft.edit(option).placement.set(placement);
        }
    }
}

fn app_of(rule: &Value) -> &str {
    rule.as_str().unwrap_or(text(&rule["app"]))
}

fn rule(given: &str) -> Result<Value, String> {
    let mut parts = given.split(',');
    let mut rule = json!({"app": parts.next()});
    for part in parts {
        match part.split_once('=') {
            Some(("field", name)) => rule["field"] = json!(name),
            None if part == "preferred" => rule["required"] = json!(false),
            _ => return Err(format!("expected {RULE}")),
        }
    }
    Ok(rule)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_add_to_the_rules_of_an_app_and_replace_those_about_the_same_app() {
        let before = json!({"affinity": ["db", {"app": "db", "field": "@zone"}]});
        let mut draft =
            Draft::of(&json!({"labels": {"MEROS_PLACEMENT": before.to_string()}})).unwrap();
        let anti_affinity = ["db", "/log,field=rack,preferred"].map(|it| rule(it).unwrap()).into();
        PlacementFlags {
            placement: None,
            affinity: Vec::new(),
            anti_affinity,
            rebalance: Some(true),
        }
        .apply(&mut draft);
        let after = json!({
            "rebalance": true,
            "affinity": [{"app": "db", "field": "@zone"}],
            "antiAffinity": [{"app": "db"}, {"app": "/log", "field": "rack", "required": false}],
        });
        assert_eq!(draft.definition()["placement"], after);
        assert!(rule("db,rack").is_err());
    }
}
