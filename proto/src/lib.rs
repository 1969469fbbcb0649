//! The protobuf messages and gRPC services of Coterie, generated from the `.proto` files in this crate.

#![allow(missing_docs, unused_qualifications, unreachable_pub, clippy::all)]

/// The API that applications call on localhost.
pub mod v1 {
    include!("generated/coterie.v1.rs");
}

/// The protocol between sidecars, over mTLS.
pub mod peer {
    include!("generated/coterie.peer.v1.rs");
    include!("generated/server/coterie.peer.v1.rs");
}

/// The API that the operator and the CLI call on a sidecar.
pub mod admin {
    include!("generated/coterie.admin.v1.rs");
}

/// The operator's certificate service, which sidecars call.
pub mod issuer {
    include!("generated/coterie.issuer.v1.rs");
}

mod codec;
#[cfg(feature = "reflect")]
pub mod reflect;
pub mod shared;

/// The encoded `FileDescriptorSet` of all four packages, for gRPC reflection and the OpenAPI document.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/coterie.bin");
