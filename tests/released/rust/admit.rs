//! Reads `[schema, resource]` as JSON, and fails if a CEL rule of the schema or the operator rejects the resource.

use serde_json::Value;

#[allow(dead_code)]
#[path = "../../../operator/core/tests/core/fixtures.rs"]
mod fixtures;

fn main() {
    let (schema, resource): (Value, Value) = serde_json::from_reader(std::io::stdin()).expect("the input is a pair");
    kube_cel::Validator::new().validate_with_defaults(&schema, &resource, None).expect("the CEL rules accept it");
    if resource["kind"] == "Cluster" {
        fixtures::validated(resource["spec"].clone());
    }
}
