//! Moves an application to a mirror's target. `steps` has the sequence, and `rules` decides what prevents it.

mod rules;
mod steps;

pub(super) use steps::Steps;
