//! The devices, routes, addresses and packet rules of an agent's host.
