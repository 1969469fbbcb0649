//! SDK clients for the tests, bounded waits and error codes.

use coterie_client::{Client, ClientOptions, Error};
use coterie_conformance::wait::WAIT_TIMEOUT;
use coterie_conformance::{eventually, shared_sidecars};

/// Connects to a member of the shared cluster.
pub(crate) async fn client(index: usize) -> Client {
    Client::connect(&shared_sidecars().await[index].endpoint()).expect("a valid endpoint")
}

/// Connects with a timeout that outlasts the restart of a member.
pub(crate) fn connect_patiently(endpoint: &str) -> Client {
    let options = ClientOptions::default().timeout(WAIT_TIMEOUT);
    Client::connect_with(endpoint, options).expect("a valid endpoint")
}

/// Awaits a future, and panics after [`WAIT_TIMEOUT`].
pub(crate) async fn in_time<T>(what: &str, coming: impl Future<Output = T>) -> T {
    tokio::time::timeout(WAIT_TIMEOUT, coming).await.unwrap_or_else(|_| panic!("waited {WAIT_TIMEOUT:?} until {what}"))
}

/// Waits until a read returns the expected value.
pub(crate) async fn becomes<T, F>(what: &str, expected: T, read: impl Fn() -> F)
where
    T: PartialEq + std::fmt::Debug,
    F: Future<Output = Result<T, Error>>,
{
    eventually(what, || async {
        match read().await {
            Ok(found) if found == expected => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

/// Returns the error code of a call that must fail.
pub(crate) fn code<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    result.expect_err("the call fails").code().to_owned()
}
