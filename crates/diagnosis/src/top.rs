//! Rates and lag of a whole cluster: [`sample`] asks it, and [`compare`] makes a view of two
//! samples.

mod sample;
mod survey;
mod view;

pub use sample::Sample;
pub use survey::sample;
pub use view::{BrokerView, GroupView, TopicView, View, compare};
