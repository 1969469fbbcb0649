//! Replays `http_recording.txt` against a cluster of one, and compares every response with the recorded one.
//!
//! The recording fixes the HTTP API's fields, types, values and their order. To extend it, add steps and run
//! `UPDATE=1 cargo test --workspace --test http_recording`; then review the diff. With `RECORD_PORT=7300`, the
//! steps run against the fresh sidecar on that port, such as an older release, instead of one in this process.
//!
//! | line | meaning |
//! |---|---|
//! | `METHOD PATH [\| HEADER]... [<< BODY]` | sends a request and reads the whole response |
//! | `open NAME METHOD ...` | sends a request and leaves it open |
//! | `head NAME`, `finish NAME` | reads the head, or the whole response, of an open request |
//! | `event NAME [KIND]` | reads the next server-sent event, or the next of this kind |
//! | `let VARIABLE FIELD` | takes a field of the last response; later steps use it as `$VARIABLE$` |
//! | `varies FIELD...` | masks these fields, which differ between runs or are sentences for people |
//! | two spaces and text | the recorded output of the step above |

#![allow(clippy::unwrap_used)] // helpers of tests

mod common;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

const RECORDING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/http_recording.txt");
const RECORDED_HEADERS: [&str; 5] = ["content-type", "coterie-code", "coterie-retry", "coterie-revision", "allow"];

type Connection = BufReader<TcpStream>;

#[derive(Default)]
struct Player {
    port: u16,
    open: BTreeMap<String, Connection>,
    variables: BTreeMap<String, String>,
    varying: Vec<String>,
    last_output: String,
}

impl Player {
    /// Runs a step and returns its output.
    async fn run(&mut self, step: &str) -> String {
        let step = self
            .variables
            .iter()
            .fold(step.to_owned(), |step, (name, value)| step.replace(&format!("${name}$"), value));
        let (verb, rest) = step.split_once(' ').unwrap_or((&step, ""));
        let (name, argument) = rest.split_once(' ').unwrap_or((rest, ""));
        let output = match verb {
            "" | "#" => String::new(),
            "varies" => {
                self.varying.extend(rest.split(' ').map(str::to_owned));
                String::new()
            }
            "let" => {
                let (_, value) = self.last_output.split_once(&format!("\"{argument}\":\"")).expect(&self.last_output);
                self.variables.insert(name.to_owned(), value.split('"').next().unwrap().to_owned());
                String::new()
            }
            "open" => {
                self.open.insert(name.to_owned(), send(self.port, argument).await);
                String::new()
            }
            "head" => read_head(self.open.get_mut(name).unwrap()).await,
            "finish" => read_response(self.open.remove(name).unwrap()).await,
            "event" => read_event(self.open.get_mut(name).unwrap(), argument).await,
            _ => read_response(send(self.port, &step).await).await,
        };
        if !output.is_empty() {
            self.last_output.clone_from(&output);
        }
        output
    }

    /// Masks the values of varying fields. An ID that a variable holds appears as that variable.
    fn mask(&self, output: &str) -> String {
        let mut output = output.to_owned();
        for field in &self.varying {
            let key = format!("\"{field}\":\"");
            let mut parts = output.split(&key);
            let mut masked = parts.next().unwrap().to_owned();
            for part in parts {
                let end = part.replace("\\\\", "..").replace("\\\"", "..").find('"').unwrap();
                masked += &format!("{key}{}{}", self.mask_value(field, &part[..end]), &part[end..]);
            }
            output = masked;
        }
        output
    }

    fn mask_value(&self, field: &str, value: &str) -> String {
        let kind = if ["id", "leader"].contains(&field) { "member" } else { field };
        match self.variables.iter().find(|(name, known)| name.starts_with(kind) && *known == value) {
            Some((name, _)) => format!("${name}$"),
            None if value.is_empty() || value == "0" => value.to_owned(),
            None if value.parse::<u64>().is_ok() => "NUMBER".to_owned(),
            None => "TEXT".to_owned(),
        }
    }
}

/// Sends a request as HTTP/1.0, whose response is not chunked. `%XX` in the body stands for a byte.
async fn send(port: u16, request: &str) -> Connection {
    let (head, body) = request.split_once(" << ").unwrap_or((request, ""));
    let mut pieces = body.split('%');
    let mut body = pieces.next().unwrap().as_bytes().to_vec();
    for piece in pieces {
        body.push(u8::from_str_radix(&piece[..2], 16).unwrap());
        body.extend(piece[2..].bytes());
    }
    let mut lines = head.split(" | ");
    let request_line = lines.next().unwrap();
    let headers: String = lines.map(|header| format!("{header}\r\n")).collect();
    let head = format!("{request_line} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {}\r\n{headers}\r\n", body.len());
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    stream.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
    BufReader::new(stream)
}

/// Reads lines up to an empty one.
async fn read_block(connection: &mut Connection) -> Vec<String> {
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        connection.read_line(&mut line).await.unwrap();
        match line.trim_end() {
            "" => return lines,
            line => lines.push(line.to_owned()),
        }
    }
}

async fn read_head(connection: &mut Connection) -> String {
    let lines = read_block(connection).await;
    let header = |name| {
        let value = lines.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))?;
        Some(if name == "coterie-revision" { format!(r#"{{"revision":"{value}"}}"#) } else { value.to_owned() })
    };
    let status = lines[0].split(' ').nth(1).unwrap().to_owned();
    [status].into_iter().chain(RECORDED_HEADERS.into_iter().filter_map(header)).collect::<Vec<_>>().join(" ")
}

async fn read_response(mut connection: Connection) -> String {
    let (head, mut body) = (read_head(&mut connection).await, Vec::new());
    connection.read_to_end(&mut body).await.unwrap();
    let printable = |byte: &u8| match byte {
        b' '..=b'~' => char::from(*byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    format!("{head} {}", body.iter().map(printable).collect::<String>())
}

/// Reads the next event whose name starts with `kind`, skipping heartbeats.
async fn read_event(connection: &mut Connection, kind: &str) -> String {
    loop {
        let lines = read_block(connection).await;
        let Some(first) = lines.first() else { return "end of stream".to_owned() };
        if first.starts_with(&format!("event: {kind}")) {
            let maskable =
                |line: &String| line.strip_prefix("id: ").map_or(line.clone(), |id| format!(r#"{{"id":"{id}"}}"#));
            return lines.iter().map(maskable).collect::<Vec<_>>().join(" | ");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_http_api_responds_as_recorded() {
    let sidecar = common::Sidecar::start().await;
    let port = std::env::var("RECORD_PORT").map_or(sidecar.port, |port| port.parse().unwrap());
    // The partitions form shortly after the sidecar runs.
    while !read_response(send(port, "PUT /v1/maps/ready/entries/k").await).await.starts_with("200") {}

    let recording = std::fs::read_to_string(RECORDING).unwrap();
    let (mut player, mut played) = (Player { port, ..Player::default() }, Vec::new());
    for step in recording.lines().filter(|line| !line.starts_with("  ")) {
        let output = tokio::time::timeout(Duration::from_secs(30), player.run(step)).await.expect(step);
        played.push((step, output));
    }
    let mut lines = Vec::new();
    for (step, output) in played {
        lines.push(step.to_owned());
        lines.extend((!output.is_empty()).then(|| format!("  {}", player.mask(&output).trim_end())));
    }
    if std::env::var_os("UPDATE").is_some() {
        return std::fs::write(RECORDING, lines.join("\n") + "\n").unwrap();
    }
    for (index, (actual, recorded)) in lines.iter().zip(recording.lines()).enumerate() {
        assert_eq!(actual, recorded, "line {} of http_recording.txt differs", index + 1);
    }
    assert_eq!(lines.len(), recording.lines().count());
}
