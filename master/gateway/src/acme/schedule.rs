//! Carries out the plan of orders, and stores their outcomes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_master_routing::Routing;
use meros_master_routing::orders::{self, Order, Upkeep};
use meros_master_term::objects::{ObjectError, Transaction, until_resumed};
use meros_objects::kinds::acme::{AcmeAccount, AcmeCertificate, OrderStatus};
use meros_objects::{Key, Object};
use meros_runtime::spawn::spawn_blocking;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};

use super::{order, remove_value, store_value};
use crate::handle::{Gateways, now};

/// Gateways find a new leader in this time. One that is missing couldn't answer a challenge.
const START_PAUSE: Duration = Duration::from_secs(3);
/// A plan visits all routes, so changes are collected for this time.
const PLAN_PAUSE: Duration = Duration::from_millis(500);
/// The wall clock may be set.
const SLEEP_MAX: Duration = Duration::from_mins(10);
const STORE_PAUSE: Duration = Duration::from_secs(10);
/// Fewer than a transaction may have.
const CHANGES_AT_ONCE: usize = 50;

pub(crate) async fn keep_certificates(gateways: Arc<Gateways>) {
    sleep(START_PAUSE).await;
    let (mut tasks, mut running) = (JoinSet::<String>::new(), BTreeMap::new());
    loop {
        gateways.until(Routing::is_complete).await;
        until_resumed(gateways.secrets.objects()).await;
        while let Some(ended) = tasks.try_join_next() {
            running.remove(&ended.unwrap_or_default());
        }
        let (snapshot, busy) = (gateways.snapshot(), running.clone());
        let Ok(mut plan) = spawn_blocking(move || snapshot.plan(&busy)).await else {
            return;
        };
        for order in plan.orders {
            running.insert(order.domain.clone(), order.namespace.clone());
            let gateways = Arc::clone(&gateways);
            tasks.spawn(async move {
                carry_out(&gateways, &order).await;
                order.domain
            });
        }
        // These changes cause the next plan, which has the rest.
        plan.upkeep.truncate(CHANGES_AT_ONCE);
        let tending = gateways.secrets.objects().change(|transaction| {
            plan.upkeep.iter().for_each(|(key, step)| tend(transaction, key, *step));
            Ok(())
        });
        if !plan.upkeep.is_empty() && tending.await.is_err() {
            plan.wake_at = Some(now() + STORE_PAUSE);
        }
        let left = plan
            .wake_at
            .map(|it| Duration::from_nanos(it.as_nanos().saturating_sub(now().as_nanos())));
        tokio::select! {
            () = gateways.replan.notified() => {}
            () = sleep(left.unwrap_or_default().min(SLEEP_MAX)), if left.is_some() => {}
            Some(ended) = tasks.join_next() => drop(running.remove(&ended.unwrap_or_default())),
        }
        sleep(PLAN_PAUSE).await;
    }
}

async fn carry_out(gateways: &Gateways, order: &Order) {
    let (secrets, domain) = (&*gateways.secrets, &order.domain);
    let key = Key::of::<AcmeCertificate>("", domain);
    // The plan may be older than the last outcome. And no order begins while its outcome couldn't be stored.
    if secrets.prepare_key().await.is_err() {
        return sleep(STORE_PAUSE).await;
    }
    let [stored, account] = secrets
        .objects()
        .read(|it| [&key, &AcmeAccount::key()].map(|key| it.table.get(key).cloned()));
    let Some(account) = account.filter(|it| orders::due_at(stored.as_deref(), it) <= now()) else {
        return;
    };
    let spec: AcmeCertificate = stored.and_then(|it| it.spec()).unwrap_or_default();
    let outcome = order::place(gateways, &account, order).await;
    match &outcome {
        Ok(it) => info!(domain, expires = %it.bundle.not_after, "a certificate was issued"),
        Err(it) => warn!(domain, why = it.why, "the order of a certificate failed"),
    }
    let store = |transaction: &mut Transaction<'_>| -> Result<(), ObjectError> {
        let first = || Object { key: key.clone(), spec: json!(spec), ..Object::default() };
        let mut new = transaction.table.get(&key).map_or_else(first, |it| Object::clone(it));
        let mut status = OrderStatus {
            namespace: order.namespace.clone(),
            directory: account.spec["directory"].as_str().unwrap_or_default().to_owned(),
            generation: spec.generation,
            account_updated: account.updated.clone(),
            challenge: Some(order.challenge),
            ..OrderStatus::of(&new)
        };
        orders::record(&mut status, outcome.as_ref().map(|it| &it.bundle), transaction.now);
        new.status = json!(status);
        if let Ok(issued) = &outcome {
            store_value(secrets, transaction, &mut new, issued.pem.as_bytes())?;
        }
        transaction.put(new);
        Ok(())
    };
    // Giving up would order it again.
    while let Err(error) = secrets.objects().change(&store).await {
        warn!(domain, %error, "cannot store the outcome of an order");
        sleep(STORE_PAUSE).await;
    }
}

fn tend(transaction: &mut Transaction<'_>, key: &Key, step: Upkeep) {
    let Some(old) = transaction.table.get(key) else { return };
    let unused_since = match step {
        Upkeep::MarkUsed => String::new(),
        Upkeep::MarkUnused => transaction.now.to_string(),
        Upkeep::Remove => {
            remove_value(transaction, old);
            return transaction.remove(key);
        }
    };
    let status = json!(OrderStatus { unused_since, ..OrderStatus::of(old) });
    transaction.put(Object { status, ..Object::clone(old) });
}
