//! Keeps text that others have written from steering the terminal, or from reordering the rest of its line.

/// Escapes a text so that it takes one line.
pub(crate) fn line(text: &str) -> String {
    replace(text, is_unsafe, |c| c.escape_default().to_string())
}

/// Escapes a text, except for its newlines and tabs.
pub(crate) fn lines(text: &str) -> String {
    replace(text, |c| is_unsafe(c) && !matches!(c, '\n' | '\t'), |c| c.escape_default().to_string())
}

/// Escapes formatted JSON without changing its value. JSON itself escapes only the control characters of ASCII.
pub(crate) fn json(text: &str) -> String {
    replace(text, |c| is_unsafe(c) && c != '\n', |c| format!("\\u{:04x}", u32::from(c)))
}

/// Returns whether a character is a control character, separates lines, or changes the direction of writing.
fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn replace(text: &str, is_escaped: impl Fn(char) -> bool, escape: impl Fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_escaped(c) { escaped.push_str(&escape(c)) } else { escaped.push(c) }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    const TEXT: &str = "é\u{1b}[2J\u{9b}\u{202e}שלום\n";

    #[test]
    fn controls_and_directions_are_escaped_and_letters_stay() {
        assert_eq!(line(TEXT), r"é\u{1b}[2J\u{9b}\u{202e}שלום\n");
        assert_eq!(lines(TEXT), line(TEXT.trim_end()) + "\n");
    }

    #[test]
    fn json_keeps_its_value() {
        let escaped = json(&Value::from(TEXT).to_string());
        assert!(!escaped.contains(is_unsafe), "{escaped}");
        assert_eq!(escaped.parse::<Value>().unwrap(), TEXT);
    }
}
