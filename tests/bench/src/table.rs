//! The results as Markdown tables.

use comfy_table::{CellAlignment, Table, presets};

use crate::clients::{self, Caller, Client, Route};
use crate::results::{Figure, Op, Results, Row, Summary};
use crate::system::System;

/// Renders the tables for peers without TLS and with mTLS.
pub fn render(results: &Results) -> String {
    let mut text = String::new();
    for peer_tls in [false, true] {
        let rows: Vec<Row> = results.rows().into_iter().filter(|row| row.peer_tls == peer_tls).collect();
        let figures: Vec<Figure> = results.figures().into_iter().filter(|figure| figure.peer_tls == peer_tls).collect();
        let has_clients = results.client_rows().iter().any(|row| row.peer_tls == peer_tls);
        if rows.is_empty() && figures.is_empty() && !has_clients {
            continue;
        }
        text += if peer_tls { "\nPeers with mTLS\n\n" } else { "\nPeers without TLS\n\n" };
        if !rows.is_empty() {
            text += &format!("{}\n", loads_table(results, &rows));
        }
        if !figures.is_empty() {
            text += &format!("\n{}\n", figures_table(results, &figures));
        }
        if has_clients {
            text += &format!("\n{}\n", clients_table(results, peer_tls));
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

fn clients_table(results: &Results, peer_tls: bool) -> Table {
    let mut table = table(&[
        "operation",
        "client",
        "through",
        "per second",
        "spread",
        "/ etcd_go",
        "of stream",
        "sidecar keeps",
        "generator CPU us",
        "servers' CPU us",
        "p50 ms, 1 in flight",
    ]);
    for op in clients::OPS {
        for cells in Caller::all().into_iter().filter_map(|caller| client_cells(results, peer_tls, op, caller)) {
            table.add_row(cells);
        }
    }
    table
}

/// Returns a row of the table of clients, unless nothing of it was measured.
fn client_cells(results: &Results, peer_tls: bool, op: Op, caller: Caller) -> Option<[String; 11]> {
    let summary = |caller, in_flight| results.client_summary(Row { peer_tls, op, in_flight }, caller);
    let (many, one) = (summary(caller, clients::IN_FLIGHT), summary(caller, 1));
    many.or(one)?;

    let ratio = |other: Caller| {
        let other = summary(other, clients::IN_FLIGHT).filter(|_| other != caller)?;
        Some(many?.ops_per_s / other.ops_per_s)
    };
    let percent = |other| ratio(other).map(|ratio| format!("{:.0}%", ratio * 100.0));
    let cells = [
        Some(op.label().to_owned()),
        Some(caller.name()),
        Some(caller.route.label().to_owned()),
        many.map(|many| thousands(many.ops_per_s)),
        many.map(|many| format!("{}-{}", thousands(many.least_ops_per_s), thousands(many.most_ops_per_s))),
        ratio(Caller::direct(Client::EtcdGo)).map(|ratio| format!("{ratio:.2}")),
        percent(Caller { route: caller.route, ..Caller::direct(Client::Stream) }),
        percent(Caller { route: Route::Members, ..caller }),
        many.map(|many| format!("{:.1}", many.generator_cpu_us_per_op)),
        many.map(|many| format!("{:.1}", many.cpu_us_per_op)),
        one.map(|one| format!("{:.3}", one.p50_us / 1_000.0)),
    ];
    Some(cells.map(Option::unwrap_or_default))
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
    use super::*;
    use crate::results::tests::run;

    #[test]
    fn a_client_is_compared_with_etcd_with_the_stream_and_with_itself_through_members() {
        let direct = Caller::direct;
        let sidecar = |client| Caller { route: Route::ClientSidecar, ..direct(client) };
        let mut results = Results::default();
        for (caller, in_flight, rate) in [
            (direct(Client::EtcdGo), 64, 2_000.0),
            (sidecar(Client::Stream), 64, 12_000.0),
            (direct(Client::Go), 64, 10_000.0),
            (sidecar(Client::Go), 64, 6_000.0),
            (sidecar(Client::Go), 1, 500.0),
        ] {
            results.add_client(Row { peer_tls: false, op: Op::Write, in_flight }, caller, run(rate, 0.5));
        }

        let row = |caller| client_cells(&results, false, Op::Write, caller).map(|cells| cells.join("|"));
        let through_sidecar = "write|go|client_sidecar|6,000|6,000-6,000|3.00|50%|60%|4.0|10.0|2.000";
        assert_eq!(row(sidecar(Client::Go)).unwrap(), through_sidecar);
        assert_eq!(row(direct(Client::Go)).unwrap(), "write|go|members|10,000|10,000-10,000|5.00|||4.0|10.0|");
        assert_eq!(row(direct(Client::Http)), None);
    }

    #[test]
    fn numbers_are_grouped() {
        assert_eq!([0.4, 999.0, 1_000.0, 1_234_567.8].map(thousands), ["0", "999", "1,000", "1,234,568"]);
    }
}
