//! Tests of the manual: README.md, docs/ except docs/design/, and the READMEs of the Java, Rust and TypeScript SDKs.
//!
//! ```text
//! cargo build --bins                                              # the tests start real sidecars
//! cargo test -p coterie-manual                                    # links, shell blocks, Rust snippets
//! cargo test -p coterie-manual --test pages docs_guides_locks     # one page
//! cargo test -p coterie-manual --test go --test python            # needs Go and Python
//! cargo test -p coterie-manual --test java --test typescript      # needs a JDK with Maven, and Node.js with npm
//! cargo test -p coterie-manual --test mixed                       # needs all four
//! ```
//!
//! `tests/released` runs an earlier manual. `COTERIE_MANUAL` names its tree when this crate is compiled. `COTERIE_MANUAL_SDKS`
//! names the tree of the SDKs other than Rust's.
//!
//! # Writing a page
//!
//! Every fence names its language. Every shell block (`console`, `sh`, `bash`, `shell`) is either run here, or names the
//! test that covers it. A *marker* is an HTML comment on a line of its own, above the block that it describes:
//! `<!-- terminal: a; varies: 17 -->`.
//!
//! | marker | meaning |
//! |---|---|
//! | `run` | Once for a page: this crate runs the page's blocks. |
//! | `mixed` | Once for a page without shell blocks: its snippets of all languages run on one cluster, from top to bottom. |
//! | `tested-by: PATH [WORDS]` | Another test covers the block. `PATH` must exist, and contain `WORDS`. |
//! | `page-tested-by: PATH [WORDS]` | The same for every block of a page that is not run. |
//! | `copy-of: PATH` | The block is not run. Its lines stand in this file, which a test runs. |
//! | `varies: 17 278528` | These example values stand for what the cluster returns. The first output that shows one binds it, and later commands and outputs of the page get the real value. |
//! | `terminal: NAME` | The command or snippet stays open in another terminal until the page ends. A later `console` block with this marker and no command shows further output; its line `^C` presses Ctrl-C. |
//! | `eventually` | Each command is repeated until it succeeds with the output shown. |
//! | `exit: 75` | The block's last command exits with this status rather than 0. |
//! | `file: NAME` | The block is not run, but written to an executable file for later commands. |
//! | `prints: PATTERN` | The snippet prints such a line. May be repeated. |
//! | `span: a > b (code)` | The collector receives a span with these ancestors and errors. May be repeated. The page gets a collector in `OTEL_EXPORTER_OTLP_ENDPOINT`, and a cluster whose first member forwards every request. |
//!
//! A page runs once for each language, from top to bottom, each time on a fresh cluster like that of `coterie up`.
//!
//! **Shell.** In a `console` block `$ ` starts a command, which a backslash or a here-document continues. The lines below
//! it are its standard output and standard error. `...` matches any text within a line, and a line of only `...` any
//! number of lines. If no output is shown, any is accepted but an error response of the API. Commands run with bash in an
//! empty directory, and may use coreutils, curl, `coterie` and `coterie-sidecar`. Exported variables carry over.
//!
//! **Addresses.** The ports 7300, 7310 and 7320 (API) and 7302, 7312 and 7322 (health) are rewritten to those of the test's
//! cluster. A command with another local port or a remote URL is rejected before it runs, and so is `coterie up`.
//!
//! **Snippets.** A `rust`, `go`, `python`, `java` or `ts` block is a whole program, or the body of a function that has
//! `client` in scope (in Go also `ctx`, and it returns an `error`). A Rust block may also be one `#[tokio::test]`. Each
//! snippet runs as a process of its own. `java/pom.xml` and `typescript/package.json` list the libraries that it may use.

pub mod links;
pub mod page;
mod pattern;
pub mod programs;
pub mod runner;
mod terminal;
mod transcript;
