//! Levada's own transforms, which filter, route and compute with CEL expressions.

mod filter;
mod route;
mod set;
mod shared;
#[cfg(test)]
mod tests;

pub(crate) use filter::CelFilter;
pub(crate) use route::CelRoute;
pub(crate) use shared::{NullHandling, compile, record_error};

use super::Class;

/// Every class of this module.
pub(super) fn classes() -> Vec<Class> {
    vec![
        Class::whole::<CelFilter>("CelFilter"),
        Class::whole::<CelRoute>("CelRoute"),
        Class::whole::<set::CelSet>("CelSet"),
    ]
}
