//! The results as Markdown.

use serde_json::Value;

use super::System;
use super::testbed::IN_FLIGHT;

/// By how much Coterie's stall may exceed etcd's.
const STALL_MARGIN_S: f64 = 1.0;
/// With more noise, a run measures the machine.
const NOISE_MAX_PERCENT: f64 = 40.0;

const FAULTS_HEADER: &str = "\
| condition | system | vacant, s | claims lost | stall, s | median, ms | terms | noise, % | notes |
|---|---|--:|--:|--:|--:|--:|--:|---|";
const SPEED_HEADER: &str = "
| condition | system | pod's zone | lone write, ms | floor: to the leader + to a follower + flush, ms | times the floor \
| writes/s, 256 in flight | times etcd's | the floor allows | of that, % |
|---|---|---|--:|--:|--:|--:|--:|--:|--:|";

pub(super) struct Row {
    pub(super) condition: String,
    pub(super) label: String,
    /// Null if the run has failed.
    pub(super) result: Value,
}

pub(super) fn render(rows: &[Row]) -> String {
    let (mut faults, mut speeds) = (vec![FAULTS_HEADER.to_owned()], vec![SPEED_HEADER.to_owned()]);
    for Row { condition, label, result } in rows {
        let etcd = rows.iter().find(|row| row.condition == *condition && row.label == System::Etcd.name());
        let etcd = etcd.map_or(&Value::Null, |row| &row.result);

        let columns =
            [("vacant_s", 1), ("claims_lost", 0), ("stall_s", 1), ("median_ms", 0), ("terms", 0), ("noise_percent", 0)];
        let figures = columns.map(|(field, decimals)| cell(number(&result[field]), decimals));
        faults.push(format!("| {condition} | {label} | {} | {} |", figures.join(" | "), notes(result, etcd)));

        for (index, speed) in result["speeds"].as_array().into_iter().flatten().enumerate() {
            speeds.push(format!("| {condition} | {label} | {} |", speed_cells(speed, &etcd["speeds"][index])));
        }
    }
    if speeds.len() > 1 {
        faults.extend(speeds);
    }
    faults.join("\n")
}

fn notes(result: &Value, etcd: &Value) -> String {
    let excess = |field: &str| number(&result[field]) - number(&etcd[field]);
    let own = result["notes"].as_str().unwrap_or("**FAILED**");
    let notes = [
        (excess("claims_lost") > 0.0).then_some("**WORSE: claims**"),
        (excess("stall_s") > STALL_MARGIN_S).then_some("**WORSE: stall**"),
        (number(&result["noise_percent"]) > NOISE_MAX_PERCENT).then_some("noisy"),
        (!own.is_empty()).then_some(own),
    ];
    notes.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

fn speed_cells(speed: &Value, etcd: &Value) -> String {
    let parts_ms = [0_usize, 1, 2].map(|part| number(&speed["floor_ms"][part]));
    let floor_ms: f64 = parts_ms.iter().sum();
    let (lone_ms, rate, allowed) = (number(&speed["lone_ms"]), number(&speed["rate"]), IN_FLIGHT * 1e3 / floor_ms);
    let cells = [
        speed["zone"].as_str().unwrap_or_default().to_owned(),
        cell(lone_ms, 2),
        format!("{} = {floor_ms:.2}", parts_ms.map(|part| cell(part, 2)).join(" + ")),
        cell(lone_ms / floor_ms, 2),
        cell(rate, 0),
        cell(rate / number(&etcd["rate"]), 2),
        cell(allowed, 0),
        cell(100.0 * rate / allowed, 0),
    ];
    cells.join(" | ")
}

/// A missing figure is NaN, which exceeds nothing and has an empty cell.
fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(f64::NAN)
}

fn cell(figure: f64, decimals: usize) -> String {
    if figure.is_nan() { String::new() } else { format!("{figure:.decimals$}") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_row_is_marked_if_it_loses_more_claims_than_etcd_or_stalls_over_a_second_longer() {
        let etcd = json!({"claims_lost": 1, "stall_s": 3.0});
        for (result, expected) in [
            (json!({"claims_lost": 1, "stall_s": 4.0, "notes": ""}), ""),
            (json!({"claims_lost": 2, "stall_s": 0.3, "notes": ""}), "**WORSE: claims**"),
            (json!({"claims_lost": 0, "stall_s": 4.1, "notes": ""}), "**WORSE: stall**"),
            (Value::Null, "**FAILED**"),
        ] {
            assert_eq!(notes(&result, &etcd), expected);
        }
    }
}
