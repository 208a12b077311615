//! What masters ask each other about blobs, over connections on which both have proved their role.
//!
//! | request | meaning |
//! | --- | --- |
//! | `GET /blobs/` | the blobs that this master lacks, as a JSON list |
//! | `HEAD`, `GET /blobs/DIGITS` | its own copy |
//! | `PUT /blobs/DIGITS?namespace=NAME` | store this, for an object that is about to be committed |

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryStreamExt};
use http::header::AUTHORIZATION;
use http::{Method, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use meros_master_term::request::Request;
use meros_master_term::respond;
use meros_objects::Key;
use meros_runtime::client::role::{self, Answer, Peer};
use meros_runtime::spawn::spawn;
use meros_runtime::tls::Party;
use tokio::time::timeout;
use warp::reply::Response;

use crate::download::Download;
use crate::partial::{Body, body_of};
use crate::store::key_of;
use crate::{BlobError, Blobs, Digest};

pub(crate) const PREFIX: &str = "/blobs/";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// A copy may take this long, and a second for each megabyte.
const COPY_TIMEOUT: Duration = Duration::from_secs(30);

impl Blobs {
    pub(crate) async fn answer_peer(
        self: &Arc<Self>,
        mut request: Request,
    ) -> Result<Response, BlobError> {
        // A user's request that another master has passed on has that user's assertion.
        if request.connection.party != Some(Party::Master)
            || request.headers.contains_key(AUTHORIZATION)
        {
            return Err(BlobError::Denied("only masters may ask this".to_owned()));
        }
        let name = request.path.strip_prefix(PREFIX).unwrap_or_default();
        if name.is_empty() && request.method == Method::GET {
            self.objects.catch_up().await?;
            let missing = self.missing().await;
            let names = serde_json::json!(Vec::from_iter(missing.iter().map(Digest::digits)));
            return Ok(respond::body("application/json", names.to_string().into()));
        }
        let digest = Digest::named(name).ok_or(BlobError::Unsupported)?;
        match request.method {
            Method::PUT => {
                self.await_new_object(key_of(
                    request.query.get("namespace").unwrap_or_default(),
                    &digest,
                ));
                let _turn = self.transfer_turn(&digest).await;
                self.take_copy(&digest, body_of(request.take_pieces())).await?;
                Ok(respond::empty(StatusCode::NO_CONTENT))
            }
            _ if !self.files.has(&digest) => Ok(respond::empty(StatusCode::NOT_FOUND)),
            Method::HEAD => Ok(respond::empty(StatusCode::OK)),
            Method::GET => Ok(Download::open(self, &digest).await?.answer(&request)),
            _ => Err(BlobError::Unsupported),
        }
    }

    /// The addresses of the masters with a vote.
    pub(crate) fn voters(&self) -> Vec<String> {
        let membership = self.masters.membership();
        let membership = membership.borrow();
        let voters = membership.votes.values().filter(|votes| **votes).count();
        membership.addresses.iter().take(voters).cloned().collect()
    }

    /// Another voter, and probably not the same one each time.
    pub(crate) fn random_peer(&self) -> Option<String> {
        let voters = Some(self.voters()).filter(|voters| voters.len() > 1)?;
        let others = voters.into_iter().filter(|address| *address != self.address);
        others.min_by_key(|_| uuid::Uuid::new_v4())
    }

    /// Has another master store a blob that this one has no room for. If that fails, the caller can try again.
    pub(crate) async fn upload_to(
        &self,
        address: &str,
        namespace: &str,
        digest: &Digest,
        body: Body,
    ) -> Result<(), BlobError> {
        let failed = |why: String| {
            BlobError::Unavailable(format!(
                "this server's disk is nearly full, and {address}: {why}"
            ))
        };
        let path = format!("/v2/images/{namespace}/any/blobs/uploads/?digest={digest}");
        let body = StreamBody::new(body.map_ok(Frame::data).map_err(Into::into));
        let request = http::Request::post(path).body(BodyExt::boxed_unsync(body));
        let request = request.map_err(|error| failed(error.to_string()))?;
        let answer = self.client.send(&Peer::Role(Party::Master), address, request).await;
        match answer.map_err(|error| failed(error.to_string()))?.status() {
            StatusCode::CREATED => Ok(()),
            StatusCode::FORBIDDEN => Err(BlobError::Denied(format!(
                "the namespace {namespace} may not store more; `meros image prune` may make room"
            ))),
            other => Err(failed(format!("it has answered {other}"))),
        }
    }

    /// Returns once a majority of voters has stored a blob that this master has. The other copies go on.
    pub(crate) async fn spread(
        self: &Arc<Self>,
        key: &Key,
        digest: &Digest,
        bytes: u64,
    ) -> Result<(), BlobError> {
        let voters = self.voters();
        // A single master may have been started at another address than the one in its log.
        if self.masters.membership().borrow().votes.len() <= 1 {
            return Ok(());
        }
        let path = format!("{PREFIX}{}?namespace={}", digest.digits(), key.namespace);
        let send = |address: &String| {
            let (blobs, address, path, digest) =
                (Arc::clone(self), address.clone(), path.clone(), digest.clone());
            spawn(async move {
                let limit = COPY_TIMEOUT + Duration::from_secs(bytes >> 20);
                let sent = timeout(limit, blobs.send_copy(&address, &path, &digest)).await;
                let sent = sent.unwrap_or_else(|_| Err("it doesn't answer".to_owned()));
                sent.map_err(|why| format!("{address}: {why}"))
            })
        };
        let mut copies =
            FuturesUnordered::from_iter(voters.iter().filter(|it| **it != self.address).map(send));
        let (mut stored, mut failures) = (voters.len() - copies.len(), Vec::new());
        while stored <= voters.len() / 2 {
            let too_few = || {
                BlobError::Unavailable(format!(
                    "too few servers have stored it: {}",
                    failures.join("; ")
                ))
            };
            match copies.next().await.ok_or_else(too_few)?? {
                Ok(()) => stored += 1,
                Err(why) => failures.push(why),
            }
        }
        Ok(())
    }

    /// Makes sure that this master has a blob.
    pub(crate) async fn fetch(&self, digest: &Digest) -> Result<(), BlobError> {
        if self.files.has(digest) {
            return Ok(());
        }
        let _turn = self.transfer_turn(digest).await;
        let mut failed = Vec::new();
        while !self.files.has(digest) {
            let holder = self.find_holder(digest, &failed).await?;
            let answer = self.ask(&holder, Method::GET, digest.digits()).await;
            if let Some(answer) = answer.filter(|it| it.status().is_success()) {
                let taken = self.take_copy(digest, body_of(role::pieces(answer.into_body()))).await;
                if let Err(own @ BlobError::Disk(_)) = taken {
                    return Err(own);
                }
            }
            failed.push(holder);
        }
        Ok(())
    }

    /// The first other master that says it has a blob.
    pub(crate) async fn find_holder(
        &self,
        digest: &Digest,
        except: &[String],
    ) -> Result<String, BlobError> {
        let all = self.masters.membership().borrow().addresses.clone();
        let is_alone = all.len() <= 1;
        let others =
            all.into_iter().filter(|it| !is_alone && *it != self.address && !except.contains(it));
        let ask = |address: String| async move {
            let answer = self.ask(&address, Method::HEAD, digest.digits()).await;
            (answer.map(|it| it.status()), address)
        };
        let (mut answers, mut is_lost) =
            (FuturesUnordered::from_iter(others.map(ask)), except.is_empty());
        while let Some((status, address)) = answers.next().await {
            if status == Some(StatusCode::OK) {
                return Ok(address);
            }
            is_lost &= status == Some(StatusCode::NOT_FOUND);
        }
        Err(match is_lost {
            true => BlobError::UnknownBlob(format!(
                "no server has {digest} any more: push or deploy it again"
            )),
            false => BlobError::Unavailable(format!("no server that answers has {digest}")),
        })
    }

    /// The names of the blobs that a master lacks. `None`: it doesn't answer.
    pub(crate) async fn missing_at(&self, address: &str) -> Option<BTreeSet<String>> {
        if address == self.address || self.masters.membership().borrow().votes.len() <= 1 {
            return Some(self.missing().await.iter().map(|it| it.digits().to_owned()).collect());
        }
        let answer =
            self.ask(address, Method::GET, "").await.filter(|it| it.status().is_success())?;
        let body = timeout(ANSWER_TIMEOUT, answer.into_body().collect()).await.ok()?.ok()?;
        serde_json::from_slice(&body.to_bytes()).ok()
    }

    async fn ask(&self, address: &str, method: Method, name: &str) -> Option<Answer> {
        let request = http::Request::builder().method(method).uri(format!("{PREFIX}{name}"));
        let sending = self.client.send(
            &Peer::Role(Party::Master),
            address,
            request.body(role::whole("")).ok()?,
        );
        timeout(ANSWER_TIMEOUT, sending).await.ok()?.ok()
    }

    async fn send_copy(
        self: &Arc<Self>,
        address: &str,
        path: &str,
        digest: &Digest,
    ) -> Result<(), String> {
        let download = Download::open(self, digest).await.map_err(|error| error.to_string())?;
        let body = StreamBody::new(download.pieces().map_ok(Frame::data).map_err(Into::into));
        let request = http::Request::put(path)
            .body(BodyExt::boxed_unsync(body))
            .map_err(|it| it.to_string())?;
        let answer = self.client.send(&Peer::Role(Party::Master), address, request).await;
        match answer.map_err(|error| error.to_string())?.status() {
            StatusCode::NO_CONTENT => Ok(()),
            StatusCode::INSUFFICIENT_STORAGE => Err("its disk is nearly full".to_owned()),
            other => Err(format!("it has answered {other}")),
        }
    }
}
