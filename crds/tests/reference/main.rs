//! Generates `docs/reference/resources.md`, `chart.md` and the fixes of `coterie check`, and fails if they are stale.
//! `UPDATE=1` rewrites them.

use std::path::Path;

use coterie_crds::conditions::{CONDITIONS, ConditionStatus, ConditionType, EVENTS};
use coterie_crds::definitions;
use coterie_crds::reason::Reason;
use serde_json::Value;

const COMMAND: &str = "UPDATE=1 cargo test -p coterie-crds --test reference";
const STATUSES: [ConditionStatus; 3] = [ConditionStatus::True, ConditionStatus::False, ConditionStatus::Unknown];
const FIELD_HEADER: &str = "| field | type | default | description |\n|---|---|---|---|\n";

/// Fields whose inner structure Kubernetes defines.
const OPAQUE: [&str; 3] = ["spec.template", "spec.volumeClaimTemplates", "status.conditions"];

fn assert_fresh(page: &str, source: &str, text: &str) {
    let text = format!("<!-- Generated from {source} by `{COMMAND}`. Do not edit. -->\n{text}");
    assert_file_fresh(&format!("docs/reference/{page}"), &text);
}

fn assert_file_fresh(file: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file);
    if std::env::var_os("UPDATE").is_some_and(|value| value == "1") {
        std::fs::write(&path, text).expect("the file is writable");
    }
    assert!(std::fs::read_to_string(&path).is_ok_and(|found| found == text), "{file} is stale: run `{COMMAND}`");
}

fn type_name(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        let values: Vec<String> = values.iter().filter_map(Value::as_str).map(|value| format!("`{value}`")).collect();
        return values.join(", ");
    }
    if let Some(names) = schema["type"].as_array() {
        return names.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" or ");
    }
    match schema["type"].as_str() {
        Some("array") => format!("list of {}", type_name(&schema["items"])),
        Some("object") if schema["additionalProperties"].is_object() => "map".to_owned(),
        Some("string") if schema["format"] == "date-time" => "time".to_owned(),
        name => name.unwrap_or("any").to_owned(),
    }
}

/// Returns a table row for each field below `schema`. `defaults` holds default values that the schema lacks.
fn field_rows(prefix: &str, schema: &Value, defaults: &Value) -> String {
    let mut fields: Vec<_> = schema["properties"].as_object().into_iter().flatten().collect();
    fields.sort_by_key(|(name, _)| *name);
    let mut rows = String::new();
    for (name, field) in fields {
        let path = format!("{prefix}{name}");
        let children = match field.get("items") {
            _ if OPAQUE.contains(&path.as_str()) => String::new(),
            Some(items) => field_rows(&format!("{path}[]."), items, &Value::Null),
            None => field_rows(&format!("{path}."), field, &defaults[name]),
        };
        let is_required = schema["required"].as_array().is_some_and(|all| all.iter().any(|it| it == name));
        let default = match field.get("default").or(defaults.get(name)).cloned() {
            Some(Value::Object(_)) if !children.is_empty() => String::new(),
            Some(mut default) => {
                default.sort_all_objects();
                format!("`{default}`")
            }
            None if is_required && !path.starts_with("status.") => "required".to_owned(),
            None => String::new(),
        };
        let description = field["description"].as_str().unwrap_or_else(|| panic!("{path} has no description"));
        let description = description.split_whitespace().collect::<Vec<_>>().join(" ");
        rows += &format!("| `{path}` | {} | {default} | {description} |\n{children}", type_name(field));
    }
    rows
}

fn fields(kind: &str, crd: &Value) -> String {
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let short_names = crd["spec"]["names"]["shortNames"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let names: Vec<&str> = crd["metadata"]["name"].as_str().into_iter().chain(short_names).collect();
    let description = schema["description"].as_str().expect("every kind has a description");
    let mut text = format!("{description} Names for `kubectl`: `{}`.\n", names.join("`, `"));
    for part in ["spec", "status"] {
        let rows = field_rows(&format!("{part}."), &schema["properties"][part], &Value::Null);
        text += &format!("\n### {kind} {part}\n\n{FIELD_HEADER}{rows}");
    }
    text
}

fn reason_list(reasons: impl Iterator<Item = Reason>) -> String {
    reasons.map(|reason| format!("`{}`", reason.as_str())).collect::<Vec<_>>().join(", ")
}

fn conditions(kind: &str) -> String {
    let mut text = format!("### {kind} conditions\n\n");
    text +=
        "| condition | true when | reasons of True | reasons of False | reasons of Unknown |\n|---|---|---|---|---|\n";
    for entry in CONDITIONS.iter().filter(|entry| entry.resource == kind) {
        let reasons = STATUSES.map(|status| reason_list(entry.reasons(status))).join(" | ");
        text += &format!("| `{}` | {} | {reasons} |\n", entry.kind.as_str(), entry.kind.meaning());
    }
    for (_, reasons) in EVENTS.iter().filter(|(resource, _)| *resource == kind) {
        text += &format!("\nReasons of further events: {}.\n", reason_list(reasons.iter().copied()));
    }
    text
}

fn reasons() -> String {
    let mut all = Reason::ALL.to_vec();
    all.sort_by_key(|reason| reason.as_str());
    let row = |reason: &Reason| format!("| `{}` | {} | {} |\n", reason.as_str(), reason.meaning(), reason.action());
    format!("| reason | meaning | what to do |\n|---|---|---|\n{}", all.iter().map(row).collect::<String>())
}

#[test]
fn the_reference_of_resources_is_fresh() {
    let mut page = include_str!("resources.md.in").replace("{{reasons}}\n", &reasons());
    for definition in definitions() {
        let kind = &definition.crd.spec.names.kind;
        let crd = serde_json::to_value(&definition.crd).expect("a definition has a JSON form");
        page = page.replace(&format!("{{{{{kind} fields}}}}\n"), &fields(kind, &crd));
        page = page.replace(&format!("{{{{{kind} conditions}}}}\n"), &conditions(kind));
        assert!(page.contains(&format!("### {kind} conditions")), "the template lacks {kind}");
    }
    assert_fresh("resources.md", "crds/src and crds/tests/reference/resources.md.in", &page);
}

/// Rewrites `[text](../page.md)` to `text (docs/page.md)`, for a terminal.
fn without_links(markdown: &str) -> String {
    let Some((before, after)) = markdown.split_once("](../") else { return markdown.to_owned() };
    let (before, text) = before.rsplit_once('[').expect("a link has a start");
    format!("{before}{text} (docs/{}", without_links(after))
}

#[test]
fn the_fixes_of_the_check_command_are_fresh() {
    let mut table = format!("# Generated from crds/src/reason.rs by `{COMMAND}`. Do not edit.\n");
    for reason in Reason::ALL {
        table += &format!("{}\t{}\n", reason.as_str(), without_links(reason.action()));
    }
    assert_file_fresh("cli/src/kubernetes/check/fixes.tsv", &table);
}

#[test]
fn the_reference_of_chart_values_is_fresh() {
    let schema = include_str!("../../../charts/coterie/values.schema.json");
    let schema: Value = serde_json::from_str(schema).expect("the schema is JSON");
    let values = include_str!("../../../charts/coterie/values.yaml");
    let values: Value = serde_saphyr::from_str(values).expect("the values are YAML");
    let introduction = "The values of the chart in `charts/coterie`, which installs the operator. See [install](../install.md) for the\n\
        commands and [resources](resources.md) for what the operator runs.";
    let page = format!("# Helm chart values\n\n{introduction}\n\n{FIELD_HEADER}{}", field_rows("", &schema, &values));
    assert_fresh("chart.md", "charts/coterie/values.schema.json and values.yaml", &page);
}

#[test]
fn every_condition_and_every_reason_belongs_to_a_resource() {
    for kind in ConditionType::ALL {
        assert!(CONDITIONS.iter().any(|entry| entry.kind == *kind), "no resource has the condition {kind:?}");
    }
    let of_conditions = CONDITIONS.iter().flat_map(|entry| STATUSES.into_iter().flat_map(|it| entry.reasons(it)));
    let used: Vec<Reason> = of_conditions.chain(EVENTS.iter().flat_map(|(_, all)| all.iter().copied())).collect();
    for reason in Reason::ALL {
        assert!(used.contains(reason), "no condition or event has the reason {reason:?}");
    }
}
