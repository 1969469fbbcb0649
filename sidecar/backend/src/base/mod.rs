//! Small types that every layer uses. They import no other layer.

pub(crate) mod audit;
pub mod buffers;
pub mod deadline;
pub mod descriptors;
pub mod error;
pub mod grpc_status;
pub mod grpc_streams;
pub mod identity;
pub mod leader_epoch;
pub mod limits;
pub mod lineage;
pub mod metering;
pub mod partitions;
pub mod rejections;
pub mod retry;
pub mod session_state;
pub mod shutdown;
pub mod state;
pub mod traces;
pub mod versions;
