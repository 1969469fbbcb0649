//! The results as Markdown tables.

use comfy_table::{CellAlignment, Table, presets};

use crate::results::{Figure, Op, Results, Row, Summary};
use crate::system::System;

/// Renders the tables for peers without TLS and with mTLS.
pub fn render(results: &Results) -> String {
    let mut text = String::new();
    for peer_tls in [false, true] {
        let rows: Vec<Row> = results.rows().into_iter().filter(|row| row.peer_tls == peer_tls).collect();
        let figures: Vec<Figure> = results.figures().into_iter().filter(|figure| figure.peer_tls == peer_tls).collect();
        if rows.is_empty() && figures.is_empty() {
            continue;
        }
        text += if peer_tls { "\nPeers with mTLS\n\n" } else { "\nPeers without TLS\n\n" };
        if !rows.is_empty() {
            text += &format!("{}\n", loads_table(results, &rows));
        }
        if !figures.is_empty() {
            text += &format!("\n{}\n", figures_table(results, &figures));
        }
    }
    text
}

fn table(header: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN).set_header(header.to_vec());
    for column in table.column_iter_mut().skip(2) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}

fn loads_table(results: &Results, rows: &[Row]) -> Table {
    let mut table = table(&[
        "operation, in flight",
        "system",
        "per second",
        "spread",
        "p50 ms",
        "p99 ms",
        "flush/op",
        "CPU us",
        "Coterie's rate / this",
    ]);
    for row in rows {
        let coterie = results.summary(*row, System::Coterie);
        for system in System::ALL {
            let Some(summary) = results.summary(*row, system) else { continue };
            let ratio = coterie.filter(|_| system != System::Coterie).map(|own| own.ops_per_s / summary.ops_per_s);
            let mut cells = vec![format!("{} {}", row.op.label(), row.in_flight), system.label().to_owned()];
            cells.extend(summary_cells(row.op, summary));
            cells.push(ratio.map(|ratio| format!("{ratio:.1}")).unwrap_or_default());
            table.add_row(cells);
        }
    }
    table
}

fn summary_cells(op: Op, summary: Summary) -> [String; 6] {
    let flushes = match summary.is_durable(op) {
        Some(false) => "NOT DURABLE".to_owned(),
        Some(true) => format!("{:.3}", summary.flushes_per_op),
        None => "-".to_owned(),
    };
    let failed = if summary.failed > 0 { format!(" ({} FAILED)", summary.failed) } else { String::new() };
    [
        format!("{}{failed}", thousands(summary.ops_per_s)),
        format!("{}-{}", thousands(summary.least_ops_per_s), thousands(summary.most_ops_per_s)),
        format!("{:.3}", summary.p50_us / 1_000.0),
        format!("{:.3}", summary.p99_us / 1_000.0),
        flushes,
        format!("{:.0}", summary.cpu_us_per_op),
    ]
}

fn figures_table(results: &Results, figures: &[Figure]) -> Table {
    let mut table = table(&["figure", "system", "median", "p99"]);
    for figure in figures {
        for system in System::ALL {
            let Some((median, p99)) = results.figure(*figure, system) else { continue };
            let name = format!("{}, {}", figure.what.label(), figure.what.unit());
            table.add_row([name, system.label().to_owned(), format!("{median:.1}"), format!("{p99:.1}")]);
        }
    }
    table
}

/// Formats 12345.6 as `12,346`.
pub fn thousands(number: f64) -> String {
    let digits = format!("{number:.0}");
    let groups: Vec<&str> =
        digits.as_bytes().rchunks(3).rev().filter_map(|group| std::str::from_utf8(group).ok()).collect();
    groups.join(",")
}

#[cfg(test)]
mod tests {
    use super::thousands;

    #[test]
    fn numbers_are_grouped() {
        assert_eq!([0.4, 999.0, 1_000.0, 1_234_567.8].map(thousands), ["0", "999", "1,000", "1,234,568"]);
    }
}
