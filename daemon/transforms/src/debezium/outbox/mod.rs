//! The outbox `EventRouter`: turns each row that is inserted into an outbox table into the event that it describes.

mod config;
mod expand;
mod router;

pub(super) use router::EventRouter;
