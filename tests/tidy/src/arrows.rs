//! Dependencies point inward: shells use cores, and cores use no shell. `crds` and `proto` use no client and no
//! runtime.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// The workspace packages that each package may use. The operator and the command line may use `sidecar/core` because
/// it holds the only typed builder of configurations (D21).
const ALLOWED: &[(&str, &[&str])] = &[
    ("coterie-proto", &[]),
    ("coterie-proto-generator", &[]),
    ("coterie-crds", &[]),
    ("coterie-operator-core", &["coterie-crds", "coterie-core"]),
    ("coterie-operator", &["coterie-operator-core", "coterie-crds", "coterie-proto"]),
    ("coterie-core", &["coterie-mutants"]),
    ("coterie-mutants", &[]),
    ("coterie-env", &[]),
    ("coterie-store", &["coterie-env", "coterie-mutants"]),
    ("coterie-replication", &["coterie-core", "coterie-env", "coterie-mutants", "coterie-store"]),
    (
        "coterie-sidecar-backend",
        &["coterie-core", "coterie-env", "coterie-mutants", "coterie-store", "coterie-replication", "coterie-proto"],
    ),
    (
        "coterie-sidecar",
        &[
            "coterie-sidecar-backend",
            "coterie-core",
            "coterie-env",
            "coterie-mutants",
            "coterie-store",
            "coterie-replication",
            "coterie-proto",
        ],
    ),
    ("coterie-client", &["coterie-proto"]),
    ("coterie-backup", &["coterie-core", "coterie-proto"]),
    ("coterie-cli", &["coterie-backup", "coterie-client", "coterie-core", "coterie-proto"]),
    ("coterie-example-worker", &["coterie-client"]),
    ("coterie-conformance", &["coterie-client", "coterie-cli", "coterie-core", "coterie-proto", "coterie-workloads"]),
    ("coterie-bench", &["coterie-cli", "coterie-client", "coterie-core", "coterie-env", "coterie-proto"]),
    ("coterie-pods", &["coterie-core", "coterie-env", "coterie-sidecar"]),
    ("coterie-manual", &["coterie-cli", "coterie-client", "coterie-conformance"]),
    ("coterie-workloads", &["coterie-client", "coterie-core", "coterie-env", "coterie-proto"]),
    (
        "coterie-processes",
        &["coterie-bench", "coterie-cli", "coterie-client", "coterie-core", "coterie-proto", "coterie-workloads"],
    ),
    // It compares the CRD's minimum volume size with the store's needs.
    ("coterie-tidy", &["coterie-crds", "coterie-store"]),
    ("coterie-e2e", &["coterie-workloads"]),
    ("coterie-sdk-driver", &["coterie-client"]),
    ("coterie-released", &["coterie-client", "coterie-crds", "coterie-operator-core", "coterie-proto"]),
    (
        "coterie-fuzz",
        &[
            "coterie-core",
            "coterie-crds",
            "coterie-env",
            "coterie-operator-core",
            "coterie-proto",
            "coterie-replication",
            "coterie-sidecar",
            "coterie-store",
        ],
    ),
];

/// Packages that use no clock, randomness, I/O or runtime.
const CORES: &[&str] = &["coterie-core", "coterie-operator-core"];

/// Runtimes, I/O and sources of randomness, which a core must not depend on. `jiff` is allowed for its timestamp type;
/// the cores' `clippy.toml` forbids reading the current time.
const NOT_IN_A_CORE: &[&str] = &[
    "async-std",
    "fastrand",
    "futures",
    "getrandom",
    "mio",
    "rand",
    "reqwest",
    "rustix",
    "smol",
    "tempfile",
    "tokio",
    "tokio-util",
    "tonic",
    "tracing-subscriber",
    "uuid",
];

struct Dependency {
    name: String,
    /// `normal`, `build` or `dev`.
    kind: String,
}

fn packages() -> BTreeMap<String, Vec<Dependency>> {
    let metadata = crate::metadata();
    let text = |value: &Value| value.as_str().expect("a name is a text").to_owned();
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let dependency = |value: &Value| Dependency {
        name: text(&value["name"]),
        kind: value["kind"].as_str().unwrap_or("normal").to_owned(),
    };
    list(&metadata["packages"])
        .iter()
        .map(|package| (text(&package["name"]), list(&package["dependencies"]).iter().map(dependency).collect()))
        .collect()
}

#[test]
fn every_dependency_is_allowed() {
    let packages = packages();
    let allowed: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    let mut wrong = Vec::new();
    for (package, dependencies) in &packages {
        let Some(allowed) = allowed.get(package.as_str()) else {
            wrong.push(format!("{package} is not in ALLOWED: list the packages that it may use"));
            continue;
        };
        for Dependency { name, kind } in dependencies {
            if packages.contains_key(name) && name != package && !allowed.contains(&name.as_str()) {
                wrong.push(format!("{package} must not use {name} ({kind})"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_dependency_table_names_only_existing_packages() {
    let packages = packages();
    let known = ALLOWED.iter().flat_map(|(package, allowed)| allowed.iter().chain([package]));
    let gone: BTreeSet<&str> = known.copied().filter(|name| !packages.contains_key(*name)).collect();
    assert!(gone.is_empty(), "{gone:?}");
}

#[test]
fn the_dependency_table_has_no_cycle() {
    let mut rest: BTreeMap<&str, BTreeSet<&str>> =
        ALLOWED.iter().map(|(package, allowed)| (*package, allowed.iter().copied().collect())).collect();
    while !rest.is_empty() {
        let inner: Vec<&str> = rest.iter().filter(|(_, uses)| uses.is_empty()).map(|(package, _)| *package).collect();
        assert!(!inner.is_empty(), "dependency cycle among: {rest:?}");
        for package in inner {
            rest.remove(package);
            rest.values_mut().for_each(|uses| _ = uses.remove(package));
        }
    }
}

#[test]
fn the_cores_depend_on_no_runtime_io_or_randomness() {
    let packages = packages();
    for core in CORES {
        for Dependency { name, kind } in packages.get(*core).unwrap_or_else(|| panic!("{core} does not exist")) {
            let wrong = kind != "dev" && NOT_IN_A_CORE.contains(&name.as_str());
            assert!(
                !wrong,
                "{core} must stay free of clocks, randomness, I/O and runtimes, and must not use {name} ({kind})"
            );
        }
    }
}
