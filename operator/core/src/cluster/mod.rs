//! The pure part of the Cluster controller. Its steps are [`validate`](validate::validate), [`ObservedState`],
//! [`plan`](plan::plan) (with [`pod`] and [`rollout`]), [`status`](status::status) and [`events`](events::events).

mod budget;
pub mod client_issuer;
pub mod client_pods;
mod client_resources;
pub mod configuration;
pub mod default_group;
pub mod events;
pub mod eviction;
pub mod expiry;
pub mod health;
pub mod hibernation;
pub mod hibernation_request;
pub mod inject;
pub mod job;
pub mod job_state;
mod json;
pub mod leaders;
pub mod maintenance;
pub mod mesh;
pub mod network_policy;
pub mod observed;
pub mod placement;
pub mod plan;
pub mod pod;
mod probes;
pub mod progress;
mod qos;
mod quotas;
pub mod restore;
pub mod rollout;
pub mod status;
pub mod status_input;
mod tenant_warnings;
pub mod upgrade;
pub mod upgrade_order;
mod user_ids;
pub mod validate;
pub mod volumes;
mod warnings;
pub mod windows;

pub use observed::ObservedState;
pub use plan::{DesiredState, plan};
pub use validate::{OperatorSettings, ValidatedCluster, validate};
