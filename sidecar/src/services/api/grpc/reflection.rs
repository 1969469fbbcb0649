//! gRPC server reflection. It lists the application's services, but not the peer and admin services.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use axum::Router;
use axum::extract::Request;
use tonic::service::Routes;
use tonic_reflection::pb::{v1, v1alpha};
use tonic_reflection::server::Builder;
use tower::ServiceExt as _;

use super::SERVICES;

/// Both versions of the service. Each holds a copy and an index of the descriptors, which grow with the API. Most
/// sidecars are never asked, so the first request builds them.
static REFLECTION: LazyLock<Router> = LazyLock::new(|| {
    const COMPILED: &str = "the descriptors are compiled in; a test reads them";
    let routes = Routes::new(builder().build_v1().expect(COMPILED));
    routes.add_service(builder().build_v1alpha().expect(COMPILED)).into_axum_router()
});

/// Adds the routes of the reflection services.
pub(super) fn add(router: Router) -> Router {
    let service = tower::service_fn(|request: Request| REFLECTION.clone().oneshot(request));
    [v1::server_reflection_server::SERVICE_NAME, v1alpha::server_reflection_server::SERVICE_NAME]
        .into_iter()
        .fold(router, |router, name| router.route_service(&format!("/{name}/{{*method}}"), service))
}

fn builder<'a>() -> Builder<'a> {
    let builder = Builder::configure()
        .register_encoded_file_descriptor_set(coterie_proto::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .with_service_name("grpc.health.v1.Health");
    BTreeSet::from(SERVICES).into_iter().fold(builder, Builder::with_service_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reflection_services_accept_the_compiled_descriptors() {
        assert!(builder().build_v1().is_ok());
        assert!(builder().build_v1alpha().is_ok());
    }
}
