//! Tests of what several files of the API do together.

mod bodies;
mod containers;
mod events;
mod exports;
mod health;
mod rules;
mod views;
