//! The protobuf messages and gRPC services of Coterie, generated from the `.proto` files in this crate.

#![allow(missing_docs, unused_qualifications, unreachable_pub, clippy::all)]

/// The API that applications call on localhost.
pub mod v1 {
    tonic::include_proto!("coterie.v1");
}

/// The protocol between sidecars, over mTLS.
pub mod peer {
    tonic::include_proto!("coterie.peer.v1");
}

/// The API that the operator and the CLI call on a sidecar.
pub mod admin {
    tonic::include_proto!("coterie.admin.v1");
}

/// The operator's certificate service, which sidecars call.
pub mod issuer {
    tonic::include_proto!("coterie.issuer.v1");
}

mod codec;
#[cfg(feature = "reflect")]
pub mod reflect;
pub mod shared;

/// The encoded `FileDescriptorSet` of all four packages, for gRPC reflection and the OpenAPI document.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/coterie.bin"));
