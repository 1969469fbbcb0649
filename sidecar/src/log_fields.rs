//! Quotes the fields of the text log, so that no user's text can add a field or a line.

use std::fmt::{self, Debug};

use tracing::field::{Field, Visit};
use tracing_subscriber::field::{RecordFields, VisitOutput as _};
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultVisitor, Writer};

/// These are quoted even if they are one word, so that one search finds every line about a name.
const NAME_FIELDS: [&str; 6] = ["group", "lock", "map", "partition_group", "queue", "schedule"];

/// The default format, which quotes strings, extended to the values that are logged with `%` or `?`.
pub(crate) struct QuotedFields;

impl<'writer> FormatFields<'writer> for QuotedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut visitor = QuotingVisitor(DefaultVisitor::new(writer, true));
        fields.record(&mut visitor);
        visitor.0.finish()
    }
}

struct QuotingVisitor<'writer>(DefaultVisitor<'writer>);

impl Visit for QuotingVisitor<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.0.record_str(field, &value.replace('\n', r"\n").replace('\r', r"\r")),
            _ => self.0.record_str(field, value),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let text = format!("{value:?}");
        let is_word = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:".contains(c));
        if is_word && !NAME_FIELDS.contains(&field.name()) {
            self.0.record_debug(field, value);
        } else {
            self.record_str(field, &text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_adds_a_field_or_a_line() {
        let (reader, writer) = std::io::pipe().unwrap();
        let format = tracing_subscriber::fmt().without_time().with_target(false).with_ansi(false);
        let subscriber = format.fmt_fields(QuotedFields).with_writer(std::sync::Mutex::new(writer)).finish();
        tracing::subscriber::with_default(subscriber, || {
            tracing::info!(group = %"a", error = %"b\" c=7\n", key = "é f", partition = %"data/1", term = 3, "one\ntwo");
        });

        let expected = r#"INFO one\ntwo group="a" error="b\" c=7\n" key="é f" partition=data/1 term=3"#;
        assert_eq!(std::io::read_to_string(reader).unwrap().trim(), expected);
    }
}
