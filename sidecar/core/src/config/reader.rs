//! Reads typed values from the YAML tree and collects the problems.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::error::Problem;
use super::keys;
use super::tree::{Node, Value};

/// The source of each key: a line of the file, or a command-line option.
#[derive(Debug, Default)]
pub(super) struct KeyLocations {
    lines: BTreeMap<String, u64>,
    options: BTreeMap<&'static str, &'static str>,
}

impl KeyLocations {
    /// Sets the line of the root table, which is the fallback for problems without a line.
    pub(super) fn set_root(&mut self, line: u64) {
        self.lines.insert(String::new(), line);
    }

    /// Records that a command-line option sets the value at `path`.
    pub(super) fn set_by_option(&mut self, path: &'static str, option: &'static str) {
        self.options.insert(path, option);
    }

    /// Returns the problems from reading and from the rules, with their lines. Omits those that only follow from an
    /// unreadable value.
    pub(super) fn locate(&self, read: Vec<Problem>, found: Vec<Problem>, unreadable: &[String]) -> Vec<Problem> {
        let follows = |problem: &Problem| unreadable.iter().any(|path| is_within(&problem.key, path));
        let found = found.into_iter().filter(|problem| !follows(problem));
        read.into_iter().chain(found.map(|problem| self.with_location(problem))).collect()
    }

    fn with_location(&self, problem: Problem) -> Problem {
        if let Some(option) = self.options.get(problem.key.as_str()) {
            return Problem { key: (*option).to_owned(), ..problem };
        }
        let nearest = self
            .lines
            .iter()
            .filter(|(path, _)| is_within(&problem.key, path))
            .max_by_key(|(path, _)| path.len())
            .map(|(_, line)| *line);
        Problem { line: nearest.or(problem.line), ..problem }
    }
}

/// Returns whether `key` is `path` or below it.
fn is_within(key: &str, path: &str) -> bool {
    key.strip_prefix(path).is_some_and(|rest| path.is_empty() || rest.is_empty() || rest.starts_with(['.', '[']))
}

/// Returns the path of `key` in the table at `path`.
fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}

/// A value and its path.
#[derive(Clone, Debug)]
pub(super) struct Field<'a> {
    pub(super) path: String,
    pub(super) node: &'a Node,
}

/// A table whose keys are checked.
#[derive(Debug)]
pub(super) struct Table<'a> {
    pub(super) path: String,
    /// The line of its key.
    pub(super) line: u64,
    fields: BTreeMap<&'a str, &'a Node>,
}

impl<'a> Table<'a> {
    /// Returns the value of `key`. [`Reader`] treats a key without a value as an empty list or table.
    pub(super) fn get(&self, key: &str) -> Option<Field<'a>> {
        self.fields.get(key).map(|node| Field { path: join(&self.path, key), node })
    }
}

#[derive(Debug, Default)]
pub(super) struct Reader {
    pub(super) locations: KeyLocations,
    pub(super) problems: Vec<Problem>,
    /// The paths of unreadable values. Rule violations below them would only mislead.
    pub(super) unreadable: Vec<String>,
}

impl Reader {
    /// Rejects the value of a field.
    pub(super) fn reject(&mut self, field: &Field<'_>, cause: impl Into<String>, fix: impl Into<String>) {
        self.problems.push(Problem::invalid(&field.path, cause, fix).at(field.node.line));
        self.unreadable.push(field.path.clone());
    }

    pub(super) fn wrong_type(&mut self, field: &Field<'_>, fix: impl Into<String>) {
        self.reject(field, format!("has {}", field.node.value.describe()), fix);
    }

    /// Returns the value of a required key, or reports that it is missing.
    pub(super) fn required<'a>(&mut self, table: &Table<'a>, key: &str, fix: &str) -> Option<Field<'a>> {
        let (field, path) = (table.get(key), join(&table.path, key));
        if field.is_none() && !self.unreadable.iter().any(|unreadable| is_within(&path, unreadable)) {
            self.problems.push(Problem::invalid(&path, "is missing", fix).at(table.line));
            self.unreadable.push(path);
        }
        field
    }

    /// Reads a table with fixed keys; `pattern` names it in [`keys::TABLES`].
    pub(super) fn table<'a>(&mut self, field: &Field<'a>, pattern: &str) -> Table<'a> {
        let known = keys::table_keys(pattern);
        let entries = self.entries(field, || {
            format!("expected a table with the keys {}", keys::choice(known).replace(" or ", " and "))
        });
        let mut fields = BTreeMap::new();
        for (key, entry) in entries {
            if known.contains(&key) {
                fields.insert(key, entry.node);
            } else {
                let line = self.locations.lines.get(&entry.path).copied().unwrap_or(entry.node.line);
                // Do not also report the intended key as missing.
                self.unreadable.extend(keys::nearest(key, known).map(|meant| join(&field.path, meant)));
                let fix = keys::suggest(key, known);
                self.problems.push(Problem::invalid(entry.path, "is not a known key", fix).at(line));
            }
        }
        let line = self.locations.lines.get(&field.path).copied().unwrap_or(field.node.line);
        Table { path: field.path.clone(), line, fields }
    }

    /// Reads a table with arbitrary keys, in file order. A duplicate key is reported and skipped.
    pub(super) fn entries<'a>(&mut self, field: &Field<'a>, fix: impl FnOnce() -> String) -> Vec<(&'a str, Field<'a>)> {
        let entries = match &field.node.value {
            Value::Table(entries) => entries,
            Value::Null => return Vec::new(),
            _ => {
                self.wrong_type(field, fix());
                return Vec::new();
            }
        };
        let mut seen: BTreeMap<&str, u64> = BTreeMap::new();
        let mut out = Vec::new();
        for entry in entries {
            let path = join(&field.path, &entry.key);
            if let Some(first) = seen.get(entry.key.as_str()) {
                let cause = format!("appears twice, first on line {first}");
                self.problems.push(Problem::invalid(path, cause, "keep one of the two").at(entry.line));
            } else {
                seen.insert(&entry.key, entry.line);
                self.locations.lines.insert(path.clone(), entry.line);
                out.push((entry.key.as_str(), Field { path, node: &entry.node }));
            }
        }
        out
    }

    /// Reads a list of strings; null is an empty list. An item that is not a string is reported and returned as `None`.
    pub(super) fn list<'a>(&mut self, field: &Field<'a>, of_what: &str) -> Vec<(Option<String>, Field<'a>)> {
        self.items(field, of_what).into_iter().map(|item| (self.text(&item), item)).collect()
    }

    /// Reads a list of any values; null is an empty list.
    pub(super) fn items<'a>(&mut self, field: &Field<'a>, of_what: &str) -> Vec<Field<'a>> {
        let nodes = match &field.node.value {
            Value::List(nodes) => nodes,
            Value::Null => return Vec::new(),
            _ => {
                self.wrong_type(field, format!("expected a list of {of_what}"));
                return Vec::new();
            }
        };
        let mut out = Vec::new();
        for (i, node) in nodes.iter().enumerate() {
            let item = Field { path: format!("{}[{i}]", field.path), node };
            self.locations.lines.insert(item.path.clone(), node.line);
            out.push(item);
        }
        out
    }

    pub(super) fn text(&mut self, field: &Field<'_>) -> Option<String> {
        let fix = match &field.node.value {
            Value::Text(text) => return Some(text.clone()),
            Value::Number(_) | Value::OtherNumber(_) | Value::Flag(_) => "expected a string: put it in quotes",
            Value::Null | Value::List(_) | Value::Table(_) => "expected a string",
        };
        self.wrong_type(field, fix);
        None
    }

    /// Reads a number in a range, which must fit `T`.
    pub(super) fn number<T: TryFrom<u64>>(&mut self, field: &Field<'_>, range: RangeInclusive<u64>) -> Option<T> {
        let fix = match &field.node.value {
            Value::Number(number) if range.contains(number) => return T::try_from(*number).ok(),
            Value::Text(text) if text.trim().parse().is_ok_and(|number| range.contains(&number)) => {
                format!("write it without quotes: {}", text.trim())
            }
            Value::Text(text) if text.starts_with(|c: char| c.is_ascii_digit()) && text.parse::<u64>().is_err() => {
                crate::numbers::advice(&field.path, text)
            }
            _ => format!("expected a whole number from {} to {}", range.start(), range.end()),
        };
        self.wrong_type(field, fix);
        None
    }

    pub(super) fn port(&mut self, field: &Field<'_>) -> Option<u16> {
        self.number(field, 1..=u64::from(u16::MAX))
    }

    pub(super) fn flag(&mut self, field: &Field<'_>) -> Option<bool> {
        let fix = match &field.node.value {
            Value::Flag(flag) => return Some(*flag),
            Value::Text(text) if text.parse::<bool>().is_ok() => format!("write it without quotes: {text}"),
            _ => "expected `true` or `false`".to_owned(),
        };
        self.wrong_type(field, fix);
        None
    }

    /// Reads one of several keywords.
    pub(super) fn word<T: Copy>(&mut self, field: &Field<'_>, words: &[(&str, T)]) -> Option<T> {
        let text = self.text(field)?;
        let found = words.iter().find(|(word, _)| *word == text).map(|(_, value)| *value);
        if found.is_none() {
            let known: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            self.reject(field, format!("`{text}` is not known"), keys::suggest(&text, &known));
        }
        found
    }
}
