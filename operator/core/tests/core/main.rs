//! Tests of the pure half of the operator. They share one binary, because linking costs more than running.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod any_spec;
mod dedicated;
mod fixtures;
mod group;
mod inject;
mod migration;
mod plan;
mod progress;
mod recovery;
mod rollout;
mod samples;
mod status;
mod upgrade;
mod warnings;
