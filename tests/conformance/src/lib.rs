//! Tests of `docs/design/specification.md` against real sidecar processes.
//!
//! | binary | what it tests |
//! |---|---|
//! | `tests/wires` | the application API over three wires (unary gRPC, the gRPC operation stream, HTTP), in one shared cluster |
//! | `tests/sdk` | the Rust SDK (D21), mostly in one shared cluster |
//! | `tests/cluster` | configuration, and members that start, die and move: each test has its own cluster |
//! | `tests/command_line.rs` | the `coterie` command |
//!
//! The name of a test starts with the numbers that it covers: `s21_s23_first_member_to_join_leads`. The `citations`
//! module checks that each number has a test.

#[cfg(test)]
mod citations;
pub mod harness;
pub mod tenants;
pub mod traces;
pub mod wait;
pub mod wire;

pub use harness::{run, run_shared, shared_cluster, shared_sidecars, unique_name};
pub use wait::eventually;
pub use wire::{Events, Failure, Grpc, Http, Messaging, Primitives, Queues, Sharding, Wire};

/// Defines each test three times: over unary gRPC, over the gRPC operation stream, and over HTTP.
///
/// Each test has one main wire, assigned in rotation. The names of its two other variants start with `also_`, as in
/// `s7_a_healthy_member_stays::also_http`. So `cargo test --test wires -- --skip ::also_` runs every test on exactly
/// one wire, and reports the other variants as filtered out.
#[macro_export]
macro_rules! all_wires {
    ($($(#[$meta:meta])* async fn $test:ident<$wire:ident: Wire>() $body:block)*) => {
        $($(#[$meta])* async fn $test<$wire: $crate::Wire>() $body)*

        $crate::all_wires!(
            @rotate [grpc also_stream also_http] [also_grpc stream also_http] [also_grpc also_stream http] $($test)*
        );
    };
    (@rotate $first:tt $second:tt $third:tt) => {};
    (@rotate [$grpc:ident $stream:ident $http:ident] $second:tt $third:tt $test:ident $($rest:ident)*) => {
        mod $test {
            #[test]
            fn $grpc() {
                $crate::run_shared(super::$test::<$crate::Grpc>);
            }

            #[test]
            fn $stream() {
                $crate::run_shared(super::$test::<$crate::Grpc<true>>);
            }

            #[test]
            fn $http() {
                $crate::run_shared(super::$test::<$crate::Http>);
            }
        }

        $crate::all_wires!(@rotate $second $third [$grpc $stream $http] $($rest)*);
    };
}
