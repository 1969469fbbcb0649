#!/usr/bin/env bash
# Prints where the machine's busy CPU time goes during one load, by part and by function.
#
#   tests/bench/profile.sh SIDECAR OPTION…      the options of coterie-bench that select the load
#
# It needs perf, the right to profile the kernel, and a sidecar with symbols. An inlined function counts for its caller.
set -euo pipefail

sidecar=$1; shift
command -v perf >/dev/null || { echo 'perf is missing: sudo apt-get install linux-perf' >&2; exit 1; }
directory=${CARGO_TARGET_DIR:-target}/bench/profile
mkdir -p "$directory"

perf record --quiet --all-cpus --freq 2000 --output "$directory/perf.data" -- \
  "${CARGO_TARGET_DIR:-target}/release/coterie-bench" --sidecar "$sidecar" --directory "$directory" \
  --system coterie --tls off --rounds 1 --seconds 8 "$@" 2>&1 | grep -E '/s, p50|^coterie-bench:'

# A sample is `THREAD PID ADDRESS SYMBOL (OBJECT)`. Threads of different programs have the same names, so a process is known
# by the program that it has samples in.
perf script --input "$directory/perf.data" --fields comm,pid,ip,sym,dso 2>/dev/null |
  sed -E 's/^ *(.*[^ ]) +(-?[0-9]+) +[0-9a-f]+ (.*) \(([^(]*\/)?([^/(]*)\)$/\2\t\1\t\5\t\3/' | sort | uniq -c | sed -E 's/^ *([0-9]+) /\1\t/' >"$directory/samples"
awk -F '\t' -v member="$(basename "$sidecar")" '
    function part(program, thread, object, symbol) {
      if (program == "coterie-bench") return "load generator"
      if (program != member) return "other processes"
      if (object ~ /^\[kernel/) return thread ~ /^tokio-/ || index(member, thread) == 1 ? "kernel: sockets and wake-ups" : "kernel: disk"
      if (symbol ~ /^_*mi_|^alloc::(raw_vec|alloc)|__rust_/) return "allocation"
      if (object ~ /^libc/ && symbol ~ /mem(move|cpy|cmp|set)/) return "copying and comparing"
      if (object ~ /^libc/ && symbol ~ /recv|send|write|read|epoll|syscall/) return "kernel: sockets and wake-ups"
      if (symbol ~ /^(<|core::ptr::drop_in_place<)?(h2|hyper|hyper_util|http|http_body_util|tonic)::/) return "HTTP/2 and gRPC"
      if (symbol ~ /^(<|core::ptr::drop_in_place<)?(tokio|tokio_util|mio)::/) return "runtime, locks, clocks and the rest"
      if (symbol ~ /prost|coterie_proto|postcard|serde|bytes::/) return "encoding and decoding"
      if (symbol ~ /Replica::apply$/) return "state machine"
      if (symbol ~ /coterie_sidecar/) return "API, router and links"
      if (symbol ~ /openraft|coterie_replication|coterie_store|crc32c/) return "replication and log"
      if (symbol ~ /coterie_core/) return "state machine"
      return "runtime, locks, clocks and the rest"
    }
    NR == FNR { if ($4 == member || $4 == "coterie-bench") programs[$2] = $4; next }
    $2 == 0 { idle += $1; next }
    {
      name = part(programs[$2], $3, $4, $5)
      all += $1; parts[name] += $1
      if (name !~ /^(load|other|kernel)/) functions[substr($5, 1, 110)] += $1
    }
    END {
      printf "the cores were idle or in interrupts for %.0f%% of the run, with its start and stop; of the rest:\n", 100 * idle / (idle + all)
      fflush()
      for (name in parts) printf "%5.1f%%  %s\n", 100 * parts[name] / all, name | "sort -rn"
      close("sort -rn")
      print "the largest functions of the members, outside the kernel:"
      fflush()
      for (name in functions) printf "%5.1f%%  %s\n", 100 * functions[name] / all, name | "sort -rn | sed -n 1,8p"
    }' "$directory/samples" "$directory/samples"
