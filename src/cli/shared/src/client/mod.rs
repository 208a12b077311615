//! Talks HTTP to the roles. Start at [`api::Api`].

pub mod addresses;
pub mod api;
pub mod credential;
pub mod front;
pub mod learned;
pub mod outage;
pub mod servers;
pub mod session;
pub mod streams;
pub mod with_json;
