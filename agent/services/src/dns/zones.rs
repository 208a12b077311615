//! The zones that the server answers itself, and their responses, which follow mesos-dns.
//!
//! Unlike in mesos-dns, a task with mapped ports has its agent's address, so that SRV records work,
//! and answers are rotated instead of shuffled. A zone or group gets an empty answer instead of
//! NXDOMAIN, so that a resolver in front still asks for the names below it.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{NS, PTR, SOA, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable, BinEncoder};
use meros_proto::services::Endpoint;
use meros_services::names::{DCOS_ZONE, MESOS_ZONE, SERVICE_ZONE, below, is_structural};

use super::forwarder::Transport;
use crate::directory::{Answer, Directory};
use crate::flags::Flags;
use crate::members::Sight;

const NAME_SERVER: &str = "ns1.mesos.";
/// Where DC/OS repeats the zone of mesos-dns.
const MESOS_ZONE_OF_DCOS: &str = "mesos.thisdcos.directory.";
const UDP_BYTES_MAX: u16 = 4_096;
/// No record is smaller.
const RECORD_BYTES_MIN: usize = 16;

pub(super) struct Zones {
    pub(super) directory: Arc<Directory>,
    /// What stands for `mesos.` here.
    pub(super) domain: String,
    pub(super) ttl: u32,
    pub(super) address: Ipv4Addr,
}

/// # Errors
/// The response, if the bytes deserve one.
pub(super) fn parse(bytes: &[u8], is_allowed: bool) -> Result<Message, Option<Vec<u8>>> {
    // Answering responses could start an endless exchange with another server.
    let header =
        Header::from_bytes(bytes).ok().filter(|it| it.metadata.message_type == MessageType::Query);
    let Metadata { id, op_code, .. } = header.ok_or(None)?.metadata;
    let Some(query) = Message::from_vec(bytes).ok().filter(|it| it.queries.len() == 1) else {
        return Err(Message::error_msg(id, op_code, ResponseCode::FormErr).to_vec().ok());
    };
    match (is_allowed, op_code) {
        (false, _) => Err(Some(error(&query, ResponseCode::Refused))),
        // RFC 6891, section 6.1.3.
        _ if query.edns.as_ref().is_some_and(|it| it.version() > 0) => {
            Err(Some(error(&query, ResponseCode::BADVERS)))
        }
        (true, OpCode::Query) => Ok(query),
        (true, _) => Err(Some(error(&query, ResponseCode::NotImp))),
    }
}

/// The name in a parsed query, in lower case.
pub(super) fn name_of(query: &Message) -> String {
    let mut name = String::new();
    for label in query.queries.iter().flat_map(|it| it.name.iter()) {
        // A dot inside a label must not separate labels.
        name.extend(
            label
                .iter()
                .map(|it| if *it == b'.' { '?' } else { char::from(it.to_ascii_lowercase()) }),
        );
        name.push('.');
    }
    name
}

pub(super) fn error(query: &Message, code: ResponseCode) -> Vec<u8> {
    let mut response = empty_response(query);
    response.metadata.response_code = code;
    encode(&response, u16::MAX)
}

impl Zones {
    pub(super) fn new(flags: &Flags, directory: Arc<Directory>) -> Self {
        Self {
            directory,
            domain: flags.dns_domain.clone(),
            ttl: flags.dns_ttl,
            address: flags.dns_address,
        }
    }

    /// The name under which the table has a name's records; `None` outside of our zones.
    pub(super) fn own_name(&self, name: &str) -> Option<String> {
        // mesos-dns lets `*` stand for nothing.
        let name = name.replace(".*", "");
        let zones = [
            (MESOS_ZONE_OF_DCOS, MESOS_ZONE),
            (DCOS_ZONE, DCOS_ZONE),
            (SERVICE_ZONE, SERVICE_ZONE),
            (&self.domain, MESOS_ZONE),
        ];
        zones.iter().find_map(|(zone, own)| Some(format!("{}{own}", below(&name, zone)?)))
    }

    /// A name of the table as clients write it.
    pub(super) fn public_name(&self, own: &str) -> String {
        below(own, MESOS_ZONE)
            .map_or_else(|| own.to_owned(), |name| format!("{name}{}", self.domain))
    }

    pub(super) fn get(&self, own: &str) -> Option<Arc<Answer>> {
        self.name_server(own).or_else(|| self.directory.get(own))
    }

    pub(super) async fn look_up(&self, own: &str) -> Option<Arc<Answer>> {
        match self.name_server(own) {
            None => self.directory.look_up(own).await,
            found => found,
        }
    }

    /// The answer that remains of what is at hand, for a client that sees only a part.
    pub(super) fn seen(&self, own: &str, sight: impl Fn(&Endpoint) -> Sight) -> Option<Answer> {
        match own {
            NAME_SERVER => Some(Answer::of_address(self.address.into())),
            _ => self.directory.seen(own, sight),
        }
    }

    pub(super) fn generation(&self) -> u64 {
        self.directory.generation()
    }

    /// The response to a parsed query. Its records begin with the one at `rotation`.
    pub(super) fn respond(
        &self,
        query: &Message,
        answer: &Answer,
        rotation: usize,
        transport: Transport,
    ) -> Vec<u8> {
        let (name, kind) = (&query.queries[0].name, query.queries[0].query_type);
        let limit = if transport == Transport::Udp {
            query.max_payload().min(UDP_BYTES_MAX)
        } else {
            u16::MAX
        };
        let most = usize::from(limit) / RECORD_BYTES_MIN;
        let is_asked = |own: RecordType| kind == own || kind == RecordType::ANY;
        let record = |name: &Name, data| Record::from_rdata(name.clone(), self.ttl, data);
        let mut response = empty_response(query);
        response.metadata.authoritative = true;

        let addresses = answer.addresses.iter().map(|address| address_data(*address));
        let addresses = Vec::from_iter(addresses.filter(|data| is_asked(data.record_type())));
        response.add_answers(
            rotated(addresses.into_iter(), rotation).take(most).map(|it| record(name, it)),
        );
        let services =
            rotated(answer.services.iter(), rotation).filter(|_| is_asked(RecordType::SRV));
        let mut targets = BTreeSet::new();
        for ((target, port), addresses) in services.take(most) {
            let is_new = targets.insert(target);
            let Some(target) = self.wire_name(target) else { continue };
            if is_new {
                let firsts = [IpAddr::is_ipv4, IpAddr::is_ipv6]
                    .map(|family| addresses.iter().find(|it| family(it)));
                response.add_additionals(
                    firsts.into_iter().flatten().map(|it| record(&target, address_data(*it))),
                );
            }
            response.add_answer(record(name, RData::SRV(SRV::new(0, 1, *port, target))));
        }
        let pointer = answer.pointer.as_ref().filter(|_| is_asked(RecordType::PTR));
        let pointer = pointer.and_then(|it| labelled(it));
        response.add_answers(pointer.map(|it| record(name, RData::PTR(PTR(it)))));

        let is_missing = response.answers.is_empty()
            && ![RecordType::SRV, RecordType::SOA, RecordType::NS].contains(&kind);
        let asked = if is_missing { name_of(query) } else { String::new() };
        if is_missing
            && answer.is_empty()
            && !self.own_name(&asked).is_some_and(|it| is_structural(&it))
        {
            response.metadata.response_code = ResponseCode::NXDomain;
        }
        let server = self.wire_name(NAME_SERVER).unwrap_or_default();
        if is_missing || is_asked(RecordType::SOA) {
            let mailbox = server.prepend_label("root").unwrap_or_default();
            let soa = SOA::new(
                server.clone(),
                mailbox,
                self.generation() as u32,
                60,
                600,
                86_400,
                self.ttl,
            );
            // That of a negative answer belongs to the zone (RFC 2308, section 3).
            let zones = [DCOS_ZONE, SERVICE_ZONE, self.domain.as_str()];
            let zone = zones.into_iter().find(|it| below(&asked, it).is_some()).and_then(labelled);
            response.add_authority(record(zone.as_ref().unwrap_or(name), RData::SOA(soa)));
        }
        if is_asked(RecordType::NS) {
            response.add_authority(record(name, RData::NS(NS(server))));
        }
        encode(&response, limit)
    }

    fn name_server(&self, own: &str) -> Option<Arc<Answer>> {
        (own == NAME_SERVER).then(|| Arc::new(Answer::of_address(self.address.into())))
    }

    fn wire_name(&self, own: &str) -> Option<Name> {
        labelled(&self.public_name(own))
    }
}

fn labelled(name: &str) -> Option<Name> {
    Name::from_labels(name.split_terminator('.').map(str::as_bytes)).ok()
}

fn rotated<T>(
    all: impl ExactSizeIterator<Item = T> + Clone,
    rotation: usize,
) -> impl Iterator<Item = T> {
    let count = all.len();
    all.cycle().skip(rotation % count.max(1)).take(count)
}

fn address_data(address: IpAddr) -> RData {
    match address {
        IpAddr::V4(address) => RData::A(address.into()),
        IpAddr::V6(address) => RData::AAAA(address.into()),
    }
}

fn empty_response(query: &Message) -> Message {
    let mut response = Message::response(query.metadata.id, query.metadata.op_code);
    response.metadata = Metadata::response_from_request(&query.metadata);
    response.metadata.recursion_available = true;
    response.queries.clone_from(&query.queries);
    if query.edns.is_some() {
        response.edns.insert(Edns::new()).set_max_payload(UDP_BYTES_MAX);
    }
    response
}

/// Drops the records that don't fit, from the end, and then sets the flag TC.
fn encode(response: &Message, limit: u16) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(limit);
    // Header and question fit into the smallest limit.
    let _ = response.emit(&mut encoder);
    let length = encoder.offset();
    bytes.truncate(length);
    bytes
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::Query;
    use meros_proto::services::Update;
    use proptest::prelude::{any, proptest};

    use super::*;
    use crate::directory::tests::{HERE, task};
    use crate::flags;

    fn zones(tasks: u8) -> Zones {
        let (directory, _) = Directory::new(HERE, true);
        let names =
            ["web.fw.mesos.", "_web._tcp.fw.mesos.", "db.fw.mesos."].map(str::to_owned).into();
        directory.apply(Update {
            endpoints: (1..=tasks).map(task).collect(),
            names,
            ..Update::default()
        });
        Zones::new(&flags::tests::parse("--dns-domain lab").unwrap(), directory)
    }

    fn query(name: &str, kind: RecordType) -> Message {
        let mut query = Message::query();
        query.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
        query
    }

    fn ask(zones: &Zones, query: &Message, rotation: usize, transport: Transport) -> Vec<u8> {
        let answer = zones.get(&zones.own_name(&name_of(query)).unwrap()).unwrap();
        zones.respond(query, &answer, rotation, transport)
    }

    #[test]
    fn codes_and_sections_are_those_of_mesos_dns() {
        use RecordType::{A, AAAA, ANY, MX, NS, SOA, SRV};
        use ResponseCode::{NXDomain, NoError};
        let zones = zones(2);
        for (name, kind, code, sections) in [
            ("Web.FW.lab.", A, NoError, [2, 0, 0]),
            ("web.fw.mesos.thisdcos.directory.", A, NoError, [2, 0, 0]),
            ("web.fw.lab.", AAAA, NoError, [0, 1, 0]),
            ("web.fw.lab.", MX, NoError, [0, 1, 0]),
            ("web.fw.lab.", ANY, NoError, [2, 2, 0]),
            ("_web._tcp.fw.lab.", SRV, NoError, [2, 0, 2]),
            ("db.fw.lab.", A, NXDomain, [0, 1, 0]),
            ("db.fw.lab.", SRV, NoError, [0, 0, 0]),
            ("db.fw.lab.", SOA, NoError, [0, 1, 0]),
            ("db.fw.lab.", NS, NoError, [0, 1, 0]),
            ("ns1.lab.", A, NoError, [1, 0, 0]),
        ] {
            let got =
                Message::from_vec(&ask(&zones, &query(name, kind), 0, Transport::Udp)).unwrap();
            let counts = [&got.answers, &got.authorities, &got.additionals].map(Vec::len);
            assert_eq!((got.metadata.response_code, counts), (code, sections), "{name} {kind}");
            assert!(got.additionals.iter().all(|it| it.name.to_ascii().ends_with(".fw.lab.")));
        }
        assert_eq!(["web.fw.mesos.", "mylab."].map(|name| zones.own_name(name)), [None, None]);
    }

    #[test]
    fn a_negative_answer_names_its_zone_and_a_later_edns_is_refused() {
        let (zones, mut query) = (zones(1), query("db.fw.lab.", RecordType::A));
        let response = Message::from_vec(&ask(&zones, &query, 0, Transport::Udp)).unwrap();
        assert_eq!(response.authorities[0].name.to_ascii(), "lab.");
        query.edns.insert(Edns::new()).set_version(1);
        let refusal = parse(&query.to_vec().unwrap(), true).unwrap_err().unwrap();
        let code = Message::from_vec(&refusal).unwrap().metadata.response_code;
        assert_eq!(u16::from(code), u16::from(ResponseCode::BADVERS));
    }

    #[test]
    fn a_long_answer_is_rotated_and_cut_to_the_clients_size() {
        let (zones, query) = (zones(200), query("_web._tcp.fw.lab.", RecordType::SRV));
        let [first, second] = [0, 1].map(|rotation| ask(&zones, &query, rotation, Transport::Udp));
        assert!(first.len() <= 512);
        let [first, second] = [first, second].map(|it| Message::from_vec(&it).unwrap());
        assert!(first.metadata.truncation && first.answers[1] == second.answers[0]);
        let whole = Message::from_vec(&ask(&zones, &query, 7, Transport::Tcp)).unwrap();
        assert_eq!((whole.metadata.truncation, whole.answers.len()), (false, 200));
    }

    #[test]
    fn a_response_gets_no_response_and_a_stranger_is_refused() {
        let query = query("web.fw.lab.", RecordType::A);
        let refusal = parse(&query.to_vec().unwrap(), false).unwrap_err().unwrap();
        assert_eq!(
            Message::from_vec(&refusal).unwrap().metadata.response_code,
            ResponseCode::Refused
        );
        assert_eq!(parse(&refusal, true).unwrap_err(), None);
    }

    proptest! {
        #[test]
        fn a_damaged_query_gets_a_valid_response_or_none(changes in any::<[(u8, u8); 3]>(), length in 0..60_usize) {
            let (zones, mut bytes) = (zones(1), query("_web._tcp.fw.lab.", RecordType::SRV).to_vec().unwrap());
            for (at, byte) in changes {
                bytes.get_mut(usize::from(at % 80)).map(|old| *old = byte).unwrap_or_default();
            }
            bytes.truncate(length);
            let response = match parse(&bytes, true) {
                Ok(query) => zones.get("_web._tcp.fw.mesos.").map(|it| zones.respond(&query, &it, 0, Transport::Udp)),
                Err(refusal) => refusal,
            };
            assert!(response.is_none_or(|it| it[..2] == bytes[..2] && Message::from_vec(&it).is_ok()));
        }
    }
}
