//! The machine against a made-up server, without sockets or clocks: cases by hand, and a seeded simulation.

mod blocking;
mod events;
mod incremental;
mod restart;
mod server;
mod shapes;
mod simulation;
mod snapshot;
mod world;
