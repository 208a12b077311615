//! The DNS server that agents forward to. It knows only `www.example`.

use std::net::UdpSocket;

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{RData, Record, RecordType};
use meros_test_kit::PATIENCE;

use crate::clients::receive;
use crate::lan::{HUB, UPSTREAM};

/// Serves until no query has come for a while.
pub(crate) fn start() {
    let socket = UdpSocket::bind(UPSTREAM).expect("the network is ours");
    socket.set_read_timeout(Some(PATIENCE)).expect("it isn't zero");
    std::thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((length, agent)) = receive(&socket, &mut query) {
            let mut response =
                Message::from_vec(&query[..length]).expect("a query").into_response();
            let name = response.queries[0].name.clone();
            match name.to_ascii() == "www.example." {
                true if response.queries[0].query_type != RecordType::A => {}
                true => _ = response.add_answer(Record::from_rdata(name, 60, RData::A(HUB.into()))),
                false => response.metadata.response_code = ResponseCode::NXDomain,
            }
            response.metadata.recursion_available = true;
            socket.send_to(&response.to_vec().expect("it is small"), agent).expect("a route");
        }
    });
}
