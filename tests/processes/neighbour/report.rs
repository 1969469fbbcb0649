//! The table of results.

use coterie_bench::load::Samples;

use crate::bursts::Load;
use crate::load::Tally;

/// What happened during one burst.
#[derive(Default)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) loads: Vec<(Load, Tally)>,
    /// The peaks of anonymous memory.
    pub(crate) member_kib: u64,
    pub(crate) neighbour_kib: u64,
    pub(crate) cycles_ns: Vec<u64>,
    pub(crate) writes: usize,
    pub(crate) failures: Vec<String>,
}

pub(crate) fn print(rows: &[Row]) {
    println!("\n| burst | call | wire | reader | count | successes | refusals | member MiB | sidecar MiB | p99 ms | |");
    println!("|---|---|---|---|---|---|---|---|---|---|---|");
    for row in rows {
        let column = |cell: fn(&Load, &Tally) -> String| {
            row.loads.iter().map(|(load, tally)| cell(load, tally)).collect::<Vec<_>>().join(" + ")
        };
        let cells = [
            row.name.clone(),
            column(|load, _| load.call.name.to_owned()),
            column(|load, _| format!("{:?}", load.wire)),
            column(|load, _| format!("{:?}", load.reader)),
            column(|load, _| load.count.to_string()),
            column(|_, tally| tally.successes.to_string()),
            column(|_, tally| refusals(tally)),
            (row.member_kib >> 10).to_string(),
            (row.neighbour_kib >> 10).to_string(),
            p99_ms(row.cycles_ns.clone()),
            if row.failures.is_empty() { "ok" } else { "FAILED" }.to_owned(),
        ];
        println!("| {} |", cells.join(" | "));
    }

    let tallies = || rows.iter().flat_map(|row| &row.loads).map(|(_, tally)| tally);
    let successes: usize = tallies().map(|tally| tally.successes).sum();
    let refused: usize = tallies().flat_map(|tally| tally.refusals.values()).sum();
    println!("\nneighbour: {} bursts, {successes} successes, {refused} refusals", rows.len());

    let peak_mib = |kib: fn(&Row) -> u64| rows.iter().map(kib).max().unwrap_or(0) >> 10;
    let (member_mib, neighbour_mib) = (peak_mib(|row| row.member_kib), peak_mib(|row| row.neighbour_kib));
    println!("peak anonymous memory: {member_mib} MiB in a member, {neighbour_mib} MiB in the neighbour's sidecar");

    let writes: usize = rows.iter().map(|row| row.writes).sum();
    let cycles_ns: Vec<u64> = rows.iter().flat_map(|row| &row.cycles_ns).copied().collect();
    println!("other tenant: {writes} writes, {} lock cycles, p99 {} ms", cycles_ns.len(), p99_ms(cycles_ns.clone()));
}

fn refusals(tally: &Tally) -> String {
    let codes: Vec<String> = tally.refusals.iter().map(|(code, count)| format!("{code}={count}")).collect();
    if codes.is_empty() { "-".to_owned() } else { codes.join(" ") }
}

fn p99_ms(cycles_ns: Vec<u64>) -> String {
    if cycles_ns.is_empty() {
        return "-".to_owned();
    }
    let [p99_us] = Samples::from_nanos(cycles_ns).percentiles_us([99.0]);
    format!("{:.0}", p99_us / 1e3)
}
