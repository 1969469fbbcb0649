//! The application API as tests call it: one set of traits, implemented over unary gRPC, the gRPC operation stream and
//! HTTP. All three return protobuf messages.

mod groups;
mod grpc;
mod http;
mod json;
pub mod messages;
mod operation_stream;
pub mod primitives;
pub mod queues;
mod response;
pub mod shards;
mod sse;

pub use groups::{Change, Conditions, JoinEvent, JoinParams, StreamMembership, Wire, ids};
pub use grpc::Grpc;
pub use http::Http;
pub use messages::Messaging;
pub use primitives::Primitives;
pub use queues::Queues;
pub use response::{CallResult, Events, Failure};
pub use shards::{ShardParams, Sharding};
