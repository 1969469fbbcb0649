//! Tables as `kubectl` prints them: no lines, two spaces between columns.

use comfy_table::{ColumnConstraint, presets};

use crate::escape;

/// A table whose cells take one line each.
pub(crate) struct Table(comfy_table::Table);

/// Creates a table with this header.
pub(crate) fn table(header: &[&str]) -> Table {
    let mut table = comfy_table::Table::new();
    table.load_style(presets::NOTHING).set_header(header.to_vec());
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    Table(table)
}

impl Table {
    /// Adds a row, and escapes its cells.
    pub(crate) fn add_row(&mut self, cells: impl IntoIterator<Item = impl AsRef<str>>) {
        self.0.add_row(cells.into_iter().map(|cell| escape::line(cell.as_ref())));
    }

    /// Leaves out the column with this header.
    pub(crate) fn hide_column(&mut self, name: &str) {
        let index = self.0.header().and_then(|header| header.cell_iter().position(|cell| cell.content() == name));
        if let Some(column) = index.and_then(|index| self.0.column_mut(index)) {
            column.set_constraint(ColumnConstraint::Hidden);
        }
    }

    /// Formats the table without spaces at the ends of its lines.
    pub(crate) fn trim_fmt(&self) -> String {
        self.0.trim_fmt()
    }
}

/// Replaces an empty cell with a dash.
pub(crate) fn or_dash(text: &str) -> &str {
    if text.is_empty() { "-" } else { text }
}
