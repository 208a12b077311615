//! The state store for frameworks survives crashes of masters.

use std::sync::Arc;
use std::time::{Duration, Instant};

use meros_sdk::state::{Expect, Masters, StateError, Transaction};
use meros_test_kit::{PATIENCE, until, within_patience};
use rustix::process::Signal;

use crate::cluster::Role;
use crate::home::Home;
use crate::linearizable::{Asked, Call, Told, check};
use crate::masters::{CHANGING, three};

async fn master(home: &Home, port: &str) -> Role {
    Role::start(home, "master", &["--port", port, "--work-dir", &home.join("master")]).await
}

pub(crate) fn store(master: &str, namespace: &str) -> Masters {
    Masters::new(&[master.to_owned()], namespace, None).expect("an address")
}

#[tokio::test]
async fn a_watch_misses_nothing_and_lists_of_many_pages_are_one_view() {
    let home = Home::new();
    let role = master(&home, "0").await;
    let (address, port) = (role.address(), role.api.address.port().to_string());
    let store = store(&address, "test");
    let (rows, revision) = store.list("").await.expect("it answers");
    assert_eq!(rows.len(), 0);
    let mut watch = store.watch("a/", revision);
    for number in 0..40 {
        // 40 MB in total, which need several pages.
        let rows = Transaction::new().put(format!("a/{number:02}"), vec![number; 1 << 20]);
        store.commit(rows.put("b", "not watched")).await.expect("it is written");
    }
    let listing = tokio::spawn({
        let store = store.clone();
        async move { store.list("a/").await }
    });
    store.commit(Transaction::new().delete("a/00").delete("a/39")).await.expect("written");
    let (rows, _) = listing.await.expect("no panic").expect("it answers");
    assert!([38, 40].contains(&rows.len()), "{} rows: no view has that", rows.len());

    let mut master = role;
    for number in 0..40_u8 {
        if number == 20 {
            master.process.signal(Signal::KILL);
            master.process.ended().await;
            master = self::master(&home, &port).await;
        }
        let changes = within_patience("a change", watch.next()).await.expect("it goes on");
        assert_eq!(changes.rows.len(), 1);
        assert_eq!(changes.rows[0].0, format!("a/{number:02}"));
    }
    let last = within_patience("the last change", watch.next()).await.expect("it goes on");
    assert_eq!(last.rows, [("a/00".to_owned(), None), ("a/39".to_owned(), None)]);
    drop(watch);
    master.stop().await;
}

#[tokio::test]
async fn the_state_store_is_linearizable_across_crashes_of_the_master() {
    let home = Home::new();
    let mut master = master(&home, "0").await;
    let (address, port) = (master.address(), master.api.address.port().to_string());
    let callers = callers(&[address]);
    for _ in 0..2 {
        tokio::time::sleep(Duration::from_millis(40)).await;
        master.process.signal(Signal::KILL);
        master.process.ended().await;
        master = self::master(&home, &port).await;
    }
    assert_one_order(callers).await;
    master.stop().await;
}

#[tokio::test]
async fn the_state_store_of_three_masters_is_linearizable_while_each_is_killed() {
    let home = Home::new();
    let mut masters = three(&home).await.all;
    let addresses: Vec<String> = masters.iter().map(Role::address).collect();
    until("that all three keep the store", async || {
        for address in &addresses {
            let one = store(address, "test").patient_for(Duration::ZERO);
            match one.get("k").await {
                Err(StateError::Unreachable { why, .. }) if !why.starts_with("the master at") => {
                    return Err(why);
                }
                _ => {}
            }
        }
        Ok(())
    })
    .await;
    let callers = callers(&addresses);
    for number in 0..3 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        masters[number].process.signal(Signal::KILL);
        masters[number].process.ended().await;
        // The other masters continue meanwhile.
        let rows = Transaction::new().put("other", "row");
        let others =
            Masters::new(&addresses, "other", None).expect("addresses").patient_for(PATIENCE);
        others.commit(rows).await.expect("two are enough");
        let (_, port) = addresses[number].rsplit_once(':').expect("it has a port");
        let work_dir = home.join(&format!("master-{}", number + 1));
        let line = ["--port", port, "--work-dir", &work_dir];
        masters[number] = Role::start(&home, "master", &line).await;
    }
    assert_one_order(callers).await;
    for master in masters {
        master.stop_allowing(CHANGING).await;
    }
}

type Callers = Vec<tokio::task::JoinHandle<Vec<Call>>>;

/// Concurrent clients that use the same rows.
fn callers(masters: &[String]) -> Callers {
    let began = Instant::now();
    let caller = |caller| {
        let store = Masters::new(masters, "test", None).expect("addresses").patient_for(PATIENCE);
        tokio::spawn(async move {
            let mut calls = Vec::new();
            for number in 0..60 {
                calls.push(call(&store, began, caller, number).await);
            }
            calls
        })
    };
    (0..6_u64).map(caller).collect()
}

/// Checks that the clients' history is linearizable.
async fn assert_one_order(callers: Callers) {
    let mut history = Vec::new();
    for caller in callers {
        history.extend(within_patience("a caller", caller).await.expect("no panic"));
    }
    assert_eq!(history.len(), 360);
    if let Err(beginning) = check(&history) {
        let next = beginning.len();
        panic!("no order goes on after {next} calls: {:#?}", &beginning[next.saturating_sub(8)..]);
    }
}

/// Lists all rows, or writes one or two, in some cases only if one has the expected version.
async fn call(store: &Masters, origin: Instant, caller: u64, number: u64) -> Call {
    let now = || u64::try_from(origin.elapsed().as_nanos()).expect("some seconds");
    let key = |number: u64| format!("k{}", number % 3);
    let began = now();
    let (asked, told) = if (caller + number).is_multiple_of(3) {
        let (rows, _) = store.list("").await.expect("a master comes back");
        let rows = rows
            .into_iter()
            .map(|row| (row.key, (row.version, String::from_utf8_lossy(&row.value).into_owned())));
        (Asked::List, Told::Rows(rows.collect()))
    } else {
        let value = format!("{caller}.{number}");
        let mut rows = vec![(key(number), Some(value.clone()))];
        if number.is_multiple_of(4) {
            rows.push((key(number + 1), Some(value.clone())));
        }
        let mut transaction = Transaction::new();
        let expect = number.is_multiple_of(2).then(|| (key(number), None));
        for (key, _) in &rows {
            let expect = match &expect {
                Some((expected, _)) if expected == key => Expect::Absent,
                _ => Expect::Any,
            };
            transaction = transaction.put_expecting(key.clone(), value.clone(), expect);
        }
        let told = match store.commit(transaction).await {
            Ok(revision) => Told::Done(revision),
            Err(StateError::Conflict { found, .. }) => Told::Conflict(found),
            Err(error) => panic!("{error}"),
        };
        (Asked::Commit { expect, rows }, told)
    };
    Call { asked, told: Some(told), began, ended: now() }
}

#[tokio::test]
async fn a_namespace_is_closed_to_other_principals() {
    let home = Home::new();
    let credentials = home.write("credentials", "ann secret\nbob secret\n");
    let arguments = [
        "--work-dir",
        &home.join("master"),
        "--credentials",
        &credentials,
        "--authenticate-http-frameworks",
    ];
    let master = Role::start(&home, "master", &arguments).await;
    let as_principal = |principal: Option<(&str, &str)>| {
        let credential = principal.map(|(principal, secret)| meros_sdk::driver::Credential {
            principal: principal.to_owned(),
            secret: secret.to_owned(),
        });
        Arc::new(Masters::new(&[master.address()], "anns", credential.as_ref()).expect("valid"))
    };
    let row = || Transaction::new().put("k", "v");
    as_principal(Some(("ann", "secret"))).commit(row()).await.expect("it is hers");
    for (who, why) in [
        (Some(("bob", "secret")), "belongs to another principal"),
        (Some(("ann", "guessed")), "say who you are"),
        (None, "say who you are"),
    ] {
        let store = as_principal(who);
        for error in [store.commit(row()).await.err(), store.get("k").await.err()] {
            let error = error.expect("refused").to_string();
            assert!(error.contains(why), "{who:?}: {error}");
        }
    }
    master.stop().await;
}
