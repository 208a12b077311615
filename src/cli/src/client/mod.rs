//! Talks HTTP to the roles. Start at [`api::Api`].

pub(crate) mod addresses;
pub(crate) mod api;
pub(crate) mod credential;
pub(crate) mod front;
pub(crate) mod learned;
pub(crate) mod outage;
pub(crate) mod servers;
pub(crate) mod session;
pub(crate) mod streams;
