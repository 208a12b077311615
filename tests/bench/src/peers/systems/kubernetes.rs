//! Kubernetes's control plane: etcd, API server, scheduler and controller manager.
//!
//! There is no kubelet. Nodes are records, and an instance counts when its pod is bound to one.

use std::fs;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_util::TryFutureExt;
use meros_sdk::http::{HttpClient, Method, trust_authorities};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::orchestrator::{Orchestrator, items, local_api, spawn};
use crate::peers::isolation::Setup;
use crate::peers::progress::{Counts, Progress};
use crate::peers::work::{
    IMAGE, INSTANCE_MIB, INSTANCE_MILLICPUS, NODE_MIB, SIMULATED_NODE_CPUS, Work,
};
use crate::requests::Caller;
use crate::role::Role;

const SERVER: &str = "https://127.0.0.1:6443";
const TOKEN: &str = "bench";
const BOUND_PODS: &str = "/api/v1/namespaces/default/pods?fieldSelector=spec.nodeName!%3D";

const ETCD: &str = "--data-dir=etcd --logger=zap --log-level=error";
/// Nothing would remove the taint of a new node, and the pods need no service account.
const API_SERVER: &str = "--etcd-servers=http://127.0.0.1:2379 --token-auth-file=tokens.csv
    --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none
    --tls-cert-file=certificate.pem --tls-private-key-file=key.pem
    --service-account-key-file=certificate.pem --service-account-signing-key-file=key.pem
    --service-account-issuer=https://127.0.0.1 --service-cluster-ip-range=10.0.0.0/24
    --disable-admission-plugins=TaintNodesByCondition,ServiceAccount";
/// With the default limits, the benchmark would only measure those.
const CLIENT: &str = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0
    --kube-api-qps=5000 --kube-api-burst=5000";
/// That controller would evict the pods of nodes without heartbeats.
const CONTROLLERS: &str =
    "--controllers=*,-node-lifecycle-controller --flex-volume-plugin-dir=plugins";

pub(in crate::peers) struct Kubernetes {
    api: Caller,
    _processes: [Role; 4],
}

impl Orchestrator for Kubernetes {
    async fn start(_: &Setup) -> anyhow::Result<Self> {
        write_credentials()?;
        let etcd = spawn("etcd", ETCD)?;
        local_api(2379).until("/version", "{").await?;
        let server = spawn("kube-apiserver", API_SERVER)?;
        let api = Caller::new(SERVER.to_owned(), Some(format!("Bearer {TOKEN}")));
        api.until("/readyz", "ok").await?;
        let scheduler = spawn("kube-scheduler", CLIENT)?;
        let controllers = spawn("kube-controller-manager", &format!("{CLIENT} {CONTROLLERS}"))?;
        api.until("/api/v1/namespaces/default", "{").await?;
        Ok(Self { api, _processes: [controllers, scheduler, server, etcd] })
    }

    async fn add_simulated_nodes(&mut self, _: &Setup, count: usize) -> anyhow::Result<Progress> {
        let room = json!({"cpu": SIMULATED_NODE_CPUS, "memory": NODE_MIB << 20, "pods": 110});
        let status = json!({"capacity": room, "conditions": [{"type": "Ready", "status": "True"}]});
        for number in 0..count {
            let node = json!({"metadata": {"name": format!("node-{number}")}, "status": status});
            self.api.call(Method::POST, "/api/v1/nodes", &node).await?;
        }
        let (counts, progress) = watch::channel(Counts::default());
        tokio::spawn(count_bound_pods(counts).inspect_err(|error| eprintln!("{error:#}")));
        Ok(progress)
    }

    async fn submit(&self, work: &Work) -> anyhow::Result<()> {
        let path = "/apis/apps/v1/namespaces/default/deployments";
        self.api.call(Method::POST, path, &deployment(work)).await.map(drop)
    }

    async fn list(&self, work: &Work) -> anyhow::Result<Vec<String>> {
        let pods =
            self.api.read(&format!("{BOUND_PODS}&labelSelector=app%3D{}", work.name)).await?;
        Ok(items(&pods["items"]).map(|it| it["spec"]["nodeName"].to_string()).collect())
    }
}

/// The API server has no mode without TLS.
fn write_credentials() -> anyhow::Result<()> {
    let pem = |label: &str, der: &[u8]| {
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
    };
    // The curve of Meros's certificates.
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = rcgen::CertificateParams::new(["127.0.0.1".to_owned()])?.self_signed(&key)?;
    let certificate = pem("CERTIFICATE", certificate.der());
    trust_authorities(certificate.as_bytes()).map_err(anyhow::Error::msg)?;
    fs::write("certificate.pem", certificate)?;
    fs::write("key.pem", pem("PRIVATE KEY", key.serialized_der()))?;
    fs::write("tokens.csv", format!("{TOKEN},admin,admin,system:masters\n"))?;
    let cluster = json!({"server": SERVER, "certificate-authority": "certificate.pem"});
    let config = json!({
        "clusters": [{"name": "bench", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": TOKEN}}],
        "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "admin"}}],
        "current-context": "bench",
    });
    Ok(fs::write("kubeconfig", config.to_string())?)
}

/// A pod is added to this watch when it is bound. Each event is one line.
async fn count_bound_pods(counts: watch::Sender<Counts>) -> anyhow::Result<()> {
    let (http, token) = (HttpClient::new(), format!("Bearer {TOKEN}"));
    let mut version = "0".to_owned();
    // The server ends a watch that falls behind. The next one continues after the last event.
    loop {
        let url = format!("{SERVER}{BOUND_PODS}&watch=true&resourceVersion={version}");
        let mut events = http.stream(Method::GET, &url, &[("Authorization", &token)], "").await?;
        ensure!(events.status.is_success(), "watch the pods: {}", events.status);
        let mut unread = Vec::new();
        while let Ok(Some(chunk)) = events.chunk().await {
            unread.extend_from_slice(&chunk);
            while let Some(end) = unread.iter().position(|it| *it == b'\n') {
                let event: Value = serde_json::from_slice(unread.drain(..=end).as_slice())?;
                let seen = event["object"]["metadata"]["resourceVersion"].as_str();
                version = seen.with_context(|| format!("watch the pods: {event}"))?.to_owned();
                counts.send_modify(|it| it.started += usize::from(event["type"] == "ADDED"));
            }
        }
    }
}

fn deployment(work: &Work) -> Value {
    let labels = json!({"app": work.name});
    let requests = json!({"cpu": format!("{INSTANCE_MILLICPUS}m"), "memory": INSTANCE_MIB << 20});
    let container = json!({
        "name": "main",
        "image": IMAGE,
        "command": ["/bin/sh", "-c", work.script()],
        "resources": {"requests": requests},
    });
    let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    json!({
        "metadata": {"name": work.name},
        "spec": {"replicas": work.instances, "selector": {"matchLabels": labels}, "template": pod},
    })
}
