//! The signatures of the harness that the released SDK tests import. Those tests are compiled and never run.
//!
//! The harness was never public, so the present one is free to differ. This crate stands in for `coterie_conformance`,
//! `coterie_cli` and `coterie_core`.

#![allow(unused_variables)]

use std::path::PathBuf;
use std::time::Duration;

pub use crate as harness;
pub use crate as local;
pub use crate as routing;
pub use crate as wait;
// The names after the first release.
pub use crate::{cluster as start_cluster, name as unique_name, shared as shared_cluster};

pub const SESSION_TIMEOUT_MS: u64 = 0;
pub const WAIT_TIMEOUT: Duration = Duration::ZERO;

pub trait Wire {}
pub trait Primitives {}

pub struct LocalCluster;
pub struct Grpc;

pub struct Seat {
    pub name: String,
}

#[derive(Debug)]
pub struct Failure {
    pub code: String,
    pub retry: String,
}

pub struct Status {
    pub partition_groups: Vec<PartitionGroup>,
}

pub struct PartitionGroup {
    pub name: String,
    pub partitions: Vec<Partition>,
}

pub struct Partition {
    pub leader: String,
}

/// Gives each signature a body.
macro_rules! signatures {
    ($($($keyword:ident)+ ($($parameters:tt)*) -> $result:ty;)*) => {
        $(pub $($keyword)+ ($($parameters)*) -> $result { unreachable!() })*
    };
}

signatures! {
    async fn shared() -> &'static LocalCluster;
    async fn shared_sidecars() -> [Seat; 3];
    async fn cluster() -> LocalCluster;
    async fn start(cluster: &LocalCluster, members: impl IntoIterator<Item = usize>) -> ();
    async fn partition_leader(cluster: &LocalCluster, kind: &str, name: &str, not: Option<usize>) -> usize;
    fn name(prefix: &str) -> String;
    fn run(test: impl Future<Output = ()>) -> ();
    fn partition_of(kind: &str, name: &str, partitions: u32) -> u32;
}

pub async fn eventually<T, F: Future<Output = Result<T, String>>>(what: &str, ask: impl FnMut() -> F) -> T {
    unreachable!()
}

impl LocalCluster {
    signatures! {
        fn endpoint(&self, member: usize) -> String;
        fn seat(&self, member: usize) -> Seat;
        fn member(&self, member: usize) -> Seat;
        fn kill(&self, member: usize) -> Result<(), Failure>;
        fn pause(&self, member: usize) -> Result<(), Failure>;
        fn resume(&self, member: usize) -> Result<(), Failure>;
    }
}

impl Seat {
    signatures! {
        fn endpoint(&self) -> String;
        fn socket(&self) -> PathBuf;
    }
}

impl Grpc {
    signatures! {
        fn connect(endpoint: &str) -> Self;
        async fn status(&self) -> Result<Status, Failure>;
        async fn release_lock(&self, lock: &str, token: u64) -> Result<(), Failure>;
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        unreachable!()
    }
}
