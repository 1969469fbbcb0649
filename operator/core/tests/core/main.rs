//! Tests of the pure half of the operator. They share one binary, because linking costs more than running.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod any_spec;
mod backup;
mod client_pods;
mod dedicated;
mod eviction;
mod fixtures;
mod group;
mod hibernation;
mod inject;
mod maintenance;
mod mesh;
mod migration;
mod plan;
mod progress;
mod recovery;
mod refused_volumes;
mod restore;
mod rollout;
mod samples;
mod status;
mod tenants;
mod traces;
mod upgrade;
mod user_ids;
mod warnings;
