//! Users' requests that go beyond one command to the herder: saves and their checks, offsets, drafts and cutovers.
//!
//! They read the [monitor](crate::monitor), and have no loop of their own.

mod connectors;
mod cutover;
mod deleted;
mod draft;
mod edited_rules;
mod failing_views;
mod new_pipeline;
mod offsets;
mod replication;
mod restored;
mod sink_files;
mod sink_views;
mod table_collisions;

pub use connectors::{Connectors, Scrutiny};
pub use cutover::Cutover;
pub use deleted::DeletedConnectors;
pub use draft::Draft;
pub use edited_rules::EditedRules;
pub use failing_views::FailingView;
pub(crate) use failing_views::LostFiles;
pub use new_pipeline::NewPipeline;
pub use restored::{Divergence, RestoreCheck};
pub use sink_files::{SinkFiles, TableFiles};
pub use sink_views::SinkViews;
