//! Numbers with units: sizes, and advice for a string that was given where an integer is expected.

const UNITS_MS: [(&[&str], f64); 5] = [
    (&["ms"], 1.0),
    (&["s", "sec", "second", "seconds"], 1_000.0),
    (&["m", "min", "minute", "minutes"], 60_000.0),
    (&["h", "hour", "hours"], 3_600_000.0),
    (&["d", "day", "days"], 86_400_000.0),
];

/// Returns what to write instead of `text`. A field whose name ends in `_ms` or `-ms` takes milliseconds.
pub fn advice(field: &str, text: &str) -> String {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return "give a smaller number".to_owned();
    }
    if let Ok(number) = text.trim_matches(|c: char| c.is_whitespace() || c == '"' || c == '\'').parse::<u64>() {
        return format!("give the digits alone: {number}");
    }
    if !field.ends_with("_ms") && !field.ends_with("-ms") {
        return "give a whole number without a sign or a unit, such as 3".to_owned();
    }
    match duration_ms(text.trim()) {
        Some(ms) => format!("give milliseconds without a unit: {ms:.0}"),
        None => "give a whole number of milliseconds, such as 5000".to_owned(),
    }
}

/// Parses `5s`, `1.5 min` or `1m30s`.
fn duration_ms(mut rest: &str) -> Option<f64> {
    let mut total = None;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let (unit, tail) = tail.split_at(tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len()));
        let (_, factor) = UNITS_MS.iter().find(|(names, _)| names.contains(&unit.trim()))?;
        *total.get_or_insert(0.0) += number.parse::<f64>().ok()? * factor;
        rest = tail;
    }
    total
}

/// Parses a size such as `32Mi`, `1.5 GiB` or `500MB`. A bare `m` is no unit, because Kubernetes reads it as a thousandth.
pub(crate) fn size_bytes(text: &str) -> Option<u64> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let unit = Some(unit.trim_start()).filter(|unit| *unit != "m")?.to_ascii_lowercase();

    let factor: u64 = match unit.strip_suffix('b').unwrap_or(&unit) {
        "" => return number.parse().ok(),
        "k" => 1_000,
        "m" => 1_000_000,
        "g" => 1_000_000_000,
        "ki" => 1 << 10,
        "mi" => 1 << 20,
        "gi" => 1 << 30,
        _ => return None,
    };
    let bytes = number.parse::<f64>().ok()? * factor as f64;
    (bytes < u64::MAX as f64).then(|| bytes.round() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_contains_the_intended_number() {
        for (text, ending) in [
            ("5s", ": 5000"),
            ("1.5 min", ": 90000"),
            ("1m30s", ": 90000"),
            ("\"3\"", ": 3"),
            ("-5s", "such as 5000"),
            ("", "such as 5000"),
            ("99999999999999999999", "a smaller number"),
        ] {
            assert!(advice("ttl_ms", text).ends_with(ending), "{text}: {}", advice("ttl_ms", text));
        }
        assert!(advice("limit", "5s").ends_with("such as 3"));
    }
}
