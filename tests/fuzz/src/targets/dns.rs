//! Queries to an agent's DNS server.

use hickory_proto::op::{Edns, Message, MessageType, Query};
use hickory_proto::rr::{Name, RecordType};

use super::Target;

pub(super) const TARGETS: &[Target] = &[Target {
    name: "dns",
    seeds: || {
        let query = |(name, kind, has_edns): (&str, _, bool)| {
            let mut query = Message::query();
            query.metadata.id = 7;
            query.add_query(Query::query(Name::from_ascii(name).expect("a name"), kind));
            query.edns = has_edns.then(Edns::new);
            query.to_vec().expect("a query")
        };
        let queries = [
            ("web.marathon.mesos.", RecordType::A, false),
            ("_web._tcp.marathon.mesos.", RecordType::SRV, true),
            ("web.marathon.meros.internal.", RecordType::ANY, true),
            ("*.mesos.thisdcos.directory.", RecordType::SOA, false),
            ("example.test.", RecordType::AAAA, false),
        ];
        queries.map(query).into()
    },
    read: query,
    // A record of 11 bytes may have two names of 255.
    growth: 256,
}];

fn query(bytes: &[u8]) -> bool {
    let Some(sent) = meros_agent_services::respond_from_sample(bytes) else { return false };
    let response = Message::from_vec(&sent).expect("a response can be read");
    assert_eq!((&sent[..2], response.metadata.message_type), (&bytes[..2], MessageType::Response));
    let room = Message::from_vec(bytes).map_or(512, |query| query.max_payload());
    assert!(sent.len() <= usize::from(room), "{} bytes for a client with {room}", sent.len());
    !response.queries.is_empty()
}
