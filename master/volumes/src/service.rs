//! The gRPC service `meros.volumes.v1.Volumes`, and the end of removed agents' claims.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use meros_link::volumes::volumes_server::{self, VolumesServer};
use meros_link::volumes::{
    Agent, ClaimRequest, Claimed, Confirmation, Confirmed, CopiesCompared, CopyReport, CsiDrivers,
    CsiOrders, CsiState, CsiUpdate, Duties, KEEP_ALIVE, Move, MoveReport, Target, Ticket, Use,
    UseState,
};
use meros_master_core::{Answer, Input};
use meros_master_secrets::Secrets;
use meros_master_term::Term;
use meros_master_term::known_agents::{authenticate, is_known};
use meros_master_term::log::raft::Registry;
use meros_master_term::objects::{ObjectError, Objects};
use meros_objects::kinds::volume::{Home, Volume};
use meros_objects::{Key, Object, Spec};
use meros_proto::ids::AgentId;
use meros_runtime::clock::Clock;
use meros_runtime::sync::lock;
use meros_runtime::tls::token::Digest;
use meros_volumes::{Claim, Reference};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status};

use super::csi;
use super::duties::{Index, KnownDuties};
use super::survey::Survey;
use super::{claims, ledger, moves, reports};

/// Enough for a part of a report of copies.
const REQUEST_BYTES_MAX: usize = 1 << 20;
const KEY_BYTES_MIN: usize = 16;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct VolumeService {
    term: Arc<Term>,
    secrets: Arc<Secrets>,
    index: Arc<Mutex<Index>>,
    orders: csi::Orders,
    survey: Survey,
}

/// An agent with a stream of duties.
struct Joined {
    home: Home,
    confirms_trash: bool,
}

/// Keeps the service current until the term ends.
pub fn start(term: &Arc<Term>, secrets: Arc<Secrets>) -> VolumesServer<VolumeService> {
    let (orders, survey) = Default::default();
    let service =
        VolumeService { term: Arc::clone(term), secrets, index: Arc::default(), orders, survey };
    let server = VolumesServer::new(service.clone()).max_decoding_message_size(REQUEST_BYTES_MAX);
    term.spawn(async move {
        let orders = service.orders.follow(service.objects());
        let survey = async {
            service.survey.run(&service.term).await;
            // Their next reports end the conflicts that have waited for the survey.
            service.index().wake_all();
        };
        tokio::join!(service.follow_objects(), service.follow_departures(), orders, survey);
    });
    server
}

#[tonic::async_trait]
impl volumes_server::Volumes for VolumeService {
    async fn report_copies(
        &self,
        request: Request<CopyReport>,
    ) -> Result<Response<CopiesCompared>, Status> {
        let (_, agent) = self.admit(&request, request.get_ref().agent.as_ref())?;
        let (names, is_after_loss) = (&request.get_ref().names, self.survey.is_open().await);
        let compared = reports::compare(self.objects(), &agent, names, is_after_loss).await;
        compared.map(Response::new).map_err(status_of)
    }

    type JoinStream = Pin<Box<dyn Stream<Item = Result<Duties, Status>> + Send>>;

    async fn join(&self, request: Request<Agent>) -> Result<Response<Self::JoinStream>, Status> {
        let (_, agent) = self.admit(&request, Some(request.get_ref()))?;
        let other = self.index().agent_of(&agent.disk).map(str::to_owned);
        let is_present =
            |id: &String| self.term.masters.read_state(|it| is_known(it, id)).unwrap_or(true);
        if let Some(other) = other.filter(|it| *it != agent.id).filter(is_present) {
            return Err(Status::failed_precondition(format!(
                "the agent {other} has the same volumes: one work directory is a copy of the other"
            )));
        }
        let mut changes = self.index().join(&agent.disk, &agent.id);
        self.objects().catch_up().await.map_err(status_of)?;
        // The first duties say that the agent may claim.
        let known = KnownDuties::default();
        let agent = Joined { home: agent, confirms_trash: request.get_ref().confirms_trash };
        self.hand_over(&agent, &known).await?;
        changes.mark_changed();
        let state = (self.clone(), agent, changes, known);
        let all = stream::unfold(state, async |(own, agent, mut changes, mut known)| {
            let next = own.next_duties(&agent, &mut changes, &mut known).await?;
            Some((next, (own, agent, changes, known)))
        });
        Ok(Response::new(Box::pin(all.take_until(self.term.ended()))))
    }

    type ServeCsiStream = Pin<Box<dyn Stream<Item = Result<CsiOrders, Status>> + Send>>;

    async fn serve_csi(
        &self,
        request: Request<CsiDrivers>,
    ) -> Result<Response<Self::ServeCsiStream>, Status> {
        let (_, agent) = self.admit(&request, request.get_ref().agent.as_ref())?;
        let all = self.orders.serve(agent.disk, &request.get_ref().entries).map(Ok);
        Ok(Response::new(Box::pin(all.take_until(self.term.ended()))))
    }

    async fn update_csi(&self, request: Request<CsiUpdate>) -> Result<Response<CsiState>, Status> {
        let (_, agent) = self.admit(&request, request.get_ref().agent.as_ref())?;
        let state = csi::update(&self.secrets, &self.orders, &agent.disk, &request);
        state.await.map(Response::new).map_err(status_of)
    }

    async fn claim(&self, request: Request<ClaimRequest>) -> Result<Response<Claimed>, Status> {
        let (agent, namespace, reference) = self.granted(&request, request.get_ref()).await?;
        let key = Key::of::<Volume>(&namespace, &reference.name);
        self.survey.admit_claim(&self.term, &key).await.map_err(status_of)?;
        let status = self.objects().read(|it| it.table.volume(&namespace, &reference.name));
        if status.is_some_and(|status| status.reinstating && status.is_at(&agent.disk)) {
            return Err(Status::unavailable(format!("the {key} is being reinstated")));
        }
        let change = self.objects().change(|it| claims::claim(it, &agent, &namespace, &reference));
        let (claimed, _) = change.await.map_err(status_of)?;
        // The search for removed agents may have run in between.
        if let Err(removed) = self.admit(&request, request.get_ref().agent.as_ref()) {
            self.end_claims_of_removed(&key).await?;
            return Err(removed);
        }
        Ok(Response::new(claimed))
    }

    async fn confirm(&self, request: Request<Confirmation>) -> Result<Response<Confirmed>, Status> {
        let Confirmation { agent, volume: Some(volume), step: Some(step) } = request.get_ref()
        else {
            return Err(Status::invalid_argument("it needs a volume and a step"));
        };
        let (_, agent) = self.admit(&request, agent.as_ref())?;
        let change = self.objects().change(|it| claims::confirm(it, &agent.disk, volume, *step));
        change.await.map(|_| Response::new(Confirmed {})).map_err(status_of)
    }

    async fn check_use(&self, request: Request<Use>) -> Result<Response<UseState>, Status> {
        let Use { agent, namespace, name } = request.get_ref();
        let (_, agent) = self.admit(&request, agent.as_ref())?;
        self.objects().catch_up().await.map_err(status_of)?;
        let status = self.objects().read(|it| it.table.volume(namespace, name));
        let is_unclaimed = status.is_some_and(|it| it.claim_of(&agent.disk).is_none());
        Ok(Response::new(UseState { is_unclaimed }))
    }

    async fn report_writers(
        &self,
        request: Request<meros_link::volumes::WriterNews>,
    ) -> Result<Response<meros_link::volumes::WriterVerdict>, Status> {
        let news = request.get_ref();
        let (_, agent) = self.admit(&request, news.agent.as_ref())?;
        let change = self.objects().change(|it| super::writers::report(it, &agent.disk, news));
        change.await.map(|(verdict, _)| Response::new(verdict)).map_err(status_of)
    }

    async fn depart(&self, request: Request<Ticket>) -> Result<Response<Target>, Status> {
        let (_, agent) = self.admit(&request, request.get_ref().agent.as_ref())?;
        let change = self.objects().change(|it| moves::depart(it, &agent, request.get_ref()));
        let (id, _) = change.await.map_err(status_of)?;
        let agent = AgentId::parse(&id).map_err(|it| Status::invalid_argument(it.to_string()))?;
        let asked = self.term.ask(false, |reply| Input::ViewAgent { reply, agent }).await;
        let Ok(Answer::Agent(Some(target))) = asked else {
            return Err(Status::failed_precondition(format!("the agent {id} is not registered")));
        };
        let address = target.spec.pid.rsplit('@').next().unwrap_or_default().to_owned();
        Ok(Response::new(Target { id, address, has_tls: target.spec.tls.is_some() }))
    }

    async fn attend(&self, request: Request<Ticket>) -> Result<Response<Move>, Status> {
        let (_, agent) = self.admit(&request, request.get_ref().agent.as_ref())?;
        let change = self.objects().change(|it| moves::attend(it, &agent, request.get_ref()));
        change.await.map(|it| Response::new(it.0)).map_err(status_of)
    }

    async fn report(&self, request: Request<MoveReport>) -> Result<Response<Confirmed>, Status> {
        let (_, agent) = self.admit(&request, request.get_ref().agent.as_ref())?;
        let change = self.objects().change(|it| moves::report(it, &agent, request.get_ref()));
        change.await.map(|_| Response::new(Confirmed {})).map_err(status_of)
    }
}

impl VolumeService {
    /// The agent, and the namespace for which its reference has a grant.
    async fn granted<T: Sync>(
        &self,
        request: &Request<T>,
        ClaimRequest { agent, name, options }: &ClaimRequest,
    ) -> Result<(Home, String, Reference), Status> {
        let (id, agent) = self.admit(request, agent.as_ref())?;
        let reference = Reference::parse(name, options.iter().map(|it| (&**it.0, &**it.1)));
        let reference = reference.map_err(Status::invalid_argument)?;
        let namespace = self.secrets.granted_namespace(&id, &reference).await.map_err(status_of)?;
        Ok((agent, namespace, reference))
    }

    fn admit<T>(
        &self,
        request: &Request<T>,
        agent: Option<&Agent>,
    ) -> Result<(AgentId, Home), Status> {
        let connection = self.term.admit_agent(request.extensions())?;
        let Agent { id, hostname, key, .. } = agent
            .filter(|it| it.key.len() >= KEY_BYTES_MIN)
            .ok_or_else(|| Status::invalid_argument("it needs an agent with a key"))?;
        let hostname = hostname.chars().filter(|it| !it.is_control()).take(255).collect();
        let home = Home { id: id.clone(), hostname, disk: Digest::of(key).to_string() };
        Ok((authenticate(&self.term.masters, connection, id)?, home))
    }

    /// `None` ends the stream.
    async fn next_duties(
        &self,
        agent: &Joined,
        changes: &mut watch::Receiver<()>,
        known: &mut KnownDuties,
    ) -> Option<Result<Duties, Status>> {
        timeout(KEEP_ALIVE, changes.changed()).await.unwrap_or(Ok(())).ok()?;
        // The index may not have had all objects when the agent joined.
        // A deletion that becomes due is sent with the next keep-alive.
        let objects = self.hand_over(agent, known).await;
        Some(objects.map(|it| known.update(it, &agent.home.disk, Clock::start().now().wall)))
    }

    /// Returns the objects of the agent's work directory once all name its id. Usually they do already.
    async fn hand_over(
        &self,
        Joined { home: agent, confirms_trash }: &Joined,
        known: &KnownDuties,
    ) -> Result<Vec<Arc<Object>>, Status> {
        let is_stale = |object: &Object| {
            if let Some((_, entry)) = object.discarded() {
                return entry.agent != *agent || entry.awaits_agent() && !confirms_trash;
            }
            let mut status = object.volume_status();
            status.hand_over(agent);
            status != object.volume_status()
        };
        let keys = self.index().keys_of(&agent.disk);
        let read = || {
            self.objects()
                .read(|it| Vec::from_iter(keys.iter().filter_map(|key| it.table.get(key).cloned())))
        };
        let all = read();
        let stale = Vec::from_iter(all.iter().filter(|it| !known.is_current(it) && is_stale(it)));
        for object in &stale {
            let change = self.objects().change(|transaction| {
                if object.key.kind == Volume::KIND.name {
                    claims::update(transaction, &object.key, |status| status.hand_over(agent));
                    return Ok(());
                }
                ledger::update_entry(transaction, &object.key.name, &agent.disk, |entry, now| {
                    entry.agent.clone_from(agent);
                    if !confirms_trash {
                        entry.start_clock(now);
                    }
                });
                Ok(())
            });
            change.await.map_err(status_of)?;
        }
        Ok(if stale.is_empty() { all } else { read() })
    }

    async fn follow_objects(&self) {
        loop {
            let ((), mut events) = self.objects().subscribe(|it| self.index().load(&it.table));
            while events.recv().await.is_ok_and(|event| self.index().apply(&event)) {}
        }
    }

    /// Returns only if the registry has failed.
    async fn follow_departures(&self) {
        let Ok(mut departures) = self.term.masters.read_state(Registry::departures) else { return };
        self.objects().until_founded().await;
        loop {
            if self.review_claims().await.is_err() {
                sleep(RETRY_PAUSE).await;
            } else if departures.changed().await.is_err() {
                return;
            }
        }
    }

    async fn review_claims(&self) -> Result<(), Status> {
        self.objects().catch_up().await.map_err(status_of)?;
        let all = self.objects().read(|it| {
            let all = it.table.list(Volume::KIND.name, None);
            Vec::from_iter(all.filter(|it| it.status.get("claims").is_some()).cloned())
        });
        for object in all {
            if object.volume_status().claims.iter().any(|it| self.is_of_removed(it)) {
                self.end_claims_of_removed(&object.key).await?;
            }
        }
        Ok(())
    }

    async fn end_claims_of_removed(&self, key: &Key) -> Result<(), Status> {
        let status = self.objects().read(|it| it.table.volume(&key.namespace, &key.name));
        let mut ended = status.unwrap_or_default().claims;
        ended.retain(|it| self.is_of_removed(it));
        // The registry of a deposed leader lacks the latest agents.
        self.term.confirm_leadership().await?;
        let change = self.objects().change(|transaction| {
            Ok(claims::update(transaction, key, |it| it.end_claims(|it| ended.contains(it))))
        });
        change.await.map(drop).map_err(status_of)
    }

    fn is_of_removed(&self, claim: &Claim) -> bool {
        self.term.masters.read_state(|it| !is_known(it, &claim.agent)).unwrap_or(false)
    }

    fn objects(&self) -> &Objects {
        &self.term.objects
    }

    /// Don't read objects while this is held: [`Self::follow_objects`] takes both in the other order.
    fn index(&self) -> MutexGuard<'_, Index> {
        lock(&self.index)
    }
}

fn status_of(error: ObjectError) -> Status {
    match error {
        ObjectError::NoLeader(why) | ObjectError::Unavailable(why) => Status::unavailable(why),
        refusal => Status::failed_precondition(refusal.to_string()),
    }
}
