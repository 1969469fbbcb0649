//! The keys `clients` and `quota`.

use super::{Config, MANAGEMENT, MEMBERS, Overrides, accepted};
use crate::tenancy::{Access, ClientRule, Quota, Tenancy};

const SECURITY: &str = "security: {ca: /ca, certificate: /crt, key: /key}\n";

/// Returns a file whose partition group `shop` has one more key, on line 27.
fn file(key: &str) -> String {
    let shop = "partition-groups:\n  shop:\n    type: raft\n    members: [member-1]";
    format!("{MEMBERS}{MANAGEMENT}{SECURITY}{shop}\n    {key}\n")
}

fn applied(key: &str, recorded: &Tenancy) -> Tenancy {
    accepted(&file(key)).partition_groups[&"shop".into()].tenancy.applied_to(recorded)
}

fn only_problem(yaml: &str) -> String {
    let error = Config::from_yaml(yaml, &Overrides::default()).expect_err(yaml);
    assert_eq!(error.problems.len(), 1, "{error}");
    error.to_string()
}

#[test]
fn only_the_word_open_removes_rules() {
    let rule = |access| Some(vec![ClientRule::new("shop", access)]);
    let recorded = Tenancy { clients: rule(Access::Administer), quota: Quota { names: Some(5), ..Quota::default() } };
    for (key, clients, names) in [
        ("partitions: 1", rule(Access::Administer), Some(5)),
        ("quota: {}", rule(Access::Administer), None),
        ("clients: [{namespace: shop}]", rule(Access::Use), Some(5)),
        ("clients: [{namespace: shop, access: Read}]", rule(Access::Read), Some(5)),
        ("clients: [{namespace: shop, access: None}]", rule(Access::None), Some(5)),
        ("clients: []", Some(Vec::new()), Some(5)),
        ("clients:", Some(Vec::new()), Some(5)),
        ("clients: open", None, Some(5)),
    ] {
        assert_eq!(applied(key, &recorded), Tenancy { clients, quota: Quota { names, ..Quota::default() } }, "{key}");
    }
}

#[test]
fn memory_takes_the_usual_units() {
    for (size, bytes) in [
        ("32Mi", 32 << 20),
        ("1.5 GiB", 3 << 29),
        (".5Gi", 1 << 29),
        ("5M", 5_000_000),
        ("5mb", 5_000_000),
        ("65536", 65_536),
    ] {
        let quota = applied(&format!("quota: {{memory: {size}}}"), &Tenancy::default()).quota;
        assert_eq!(quota.memory_bytes, Some(bytes), "{size}");
    }
}

#[test]
fn a_mistake_is_reported_once_with_its_line_and_its_fix() {
    for (key, words) in [
        ("clients: shop", "a list of rules such as `{namespace: shop}`, or `open`"),
        ("clients: [shop]", "expected a table with the keys `namespace`"),
        ("clients: [{access: read}]", "clients[0].namespace: is missing"),
        ("clients: [{namespace: '*'}]", "name one namespace"),
        ("clients: [{namespace: Shop}]", "lower-case"),
        ("clients: [{namespace: a}, {namespace: a, access: read}]", "clients[1]: is a second rule"),
        ("clients: [{namespace: a, access: write}]", "`none`, `read`, `use` or `administer`"),
        ("clients: [{namespace: a}, {namespace: a, serviceAccounts: [b]}]", "did you mean `service-accounts`?"),
        ("clients: [{namespace: a, service-accounts: []}]", "leave the key out"),
        ("clients: [{namespace: a, service-accounts: [b, b]}]", "names `a/b` a second time"),
        ("quota: {memory: 32m}", "a size such as `32Mi`"),
        ("quota: {memory: '1,5Gi'}", "a size such as `32Mi`"),
        ("quota: {memory: 99999999999Gi}", "a size such as `32Mi`"),
    ] {
        let problem = only_problem(&file(key));
        assert!(problem.starts_with("line 27: partition-groups.shop.") && problem.contains(words), "{key}: {problem}");
    }
}

#[test]
fn rules_need_certificates_and_give_a_namespace_one_default() {
    let rule = "clients: [{namespace: a, default: true}]";
    assert!(only_problem(&file(rule).replace(SECURITY, "")).contains("without certificates"));

    let twice = format!("{}  blog: {{type: raft, members: [member-1], {rule}}}\n", file(rule));
    assert!(only_problem(&twice).contains("the namespace `a` has the default `shop` already"));
}

#[test]
fn a_memory_quota_that_has_lost_its_unit_is_refused() {
    for size in ["32", "'32'", "' 512 '", "0", "65535", "32Ki"] {
        let problem = only_problem(&file(&format!("quota: {{memory: {size}}}")));
        assert!(problem.starts_with("line 27: partition-groups.shop.quota.memory: is only"), "{problem}");
        assert!(problem.contains("means bytes") && problem.contains("`32Mi`"), "{problem}");
    }
    for size in ["64Ki", "32Mi", "33554432"] {
        assert_eq!(accepted(&file(&format!("quota: {{memory: {size}}}"))).warnings, []);
    }
}
