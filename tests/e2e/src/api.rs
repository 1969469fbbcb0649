//! The sidecar's API as an application sees it, reached from outside through `kubectl port-forward`.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, anyhow, bail};
use serde_json::{Value, json};

use crate::http::{Client, Event, Events, Response};
use crate::kube::Kubectl;
use crate::poll;

/// The port of the application API in every pod.
pub(crate) const API_PORT: u16 = 7300;
/// The timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between two reads of a [`Reader`].
const READ_INTERVAL: Duration = Duration::from_millis(10);
/// The backoff before one of the [`Readers`] reconnects. Each kubectl call costs CPU that the cluster needs.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(500);
/// The read timeout of an event stream, which has a heartbeat every 15 s.
const STREAM_TIMEOUT: Duration = Duration::from_secs(60);

/// The API of one pod's sidecar.
pub(crate) struct Api {
    pod: String,
    forward: Child,
    port: u16,
}

/// A group as a sidecar reports it.
#[derive(Clone, Debug)]
pub(crate) struct GroupView {
    /// The term; 0 before the first leader.
    pub(crate) term: u64,
    /// The pod whose application leads.
    pub(crate) leader: Option<String>,
    /// The pods whose applications are members, in the order of joining.
    pub(crate) members: Vec<String>,
    /// The whole response.
    pub(crate) raw: Value,
}

impl Api {
    /// Connects to a pod's sidecar. Fails if the pod is not running.
    pub(crate) fn open(kube: &Kubectl, pod: &str) -> Result<Self> {
        Self::at(kube, pod, API_PORT)
    }

    /// Connects to any port of a pod. Fails if the pod is not running.
    pub(crate) fn at(kube: &Kubectl, pod: &str, port: u16) -> Result<Self> {
        let mut command = kube.command(&["port-forward", &format!("pod/{pod}"), &format!(":{port}")]);
        let mut forward = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .context("start kubectl port-forward")?;
        let mut line = String::new();
        let output = forward.stdout.take().ok_or_else(|| anyhow!("kubectl has no output"))?;
        // The pipe must stay open, or kubectl exits when it prints its next line.
        let mut output = BufReader::new(output);
        output.read_line(&mut line).context("read the output of kubectl port-forward")?;
        std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()));
        let port = line
            .split(" -> ")
            .next()
            .and_then(|left| left.rsplit(':').next())
            .and_then(|port| port.trim().parse().ok());
        let Some(port) = port else {
            let _ = forward.kill();
            let _ = forward.wait();
            bail!("kubectl port-forward pod/{pod} gave no port: {line:?}");
        };
        Ok(Self { pod: pod.to_owned(), forward, port })
    }

    /// Returns the pod's name.
    pub(crate) fn pod(&self) -> &str {
        &self.pod
    }

    /// Sends one request on a new connection. A response with an error status is `Ok`.
    pub(crate) fn request(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Response> {
        Client::new(self.port, REQUEST_TIMEOUT)
            .request(method, path, body)
            .with_context(|| format!("{method} {path} at {}", self.pod))
    }

    /// Reads a group linearizably.
    pub(crate) fn group(&self, group: &str) -> Result<GroupView> {
        GroupView::read(self.request("GET", &format!("/v1/groups/{group}"), None)?.ok()?)
    }

    /// Returns the body of `GET /v1/status`.
    pub(crate) fn status(&self) -> Result<Value> {
        self.request("GET", "/v1/status", None)?.ok()
    }

    /// Returns the member that this sidecar knows as the leader of a partition. Partitions count from 1.
    pub(crate) fn partition_leader(&self, partition_group: &str, partition: u64) -> Result<String> {
        let status = self.status()?;
        let groups = status["partition_groups"].as_array().cloned().unwrap_or_default();
        let group = groups.iter().find(|g| g["name"] == partition_group);
        let partitions = group.and_then(|g| g["partitions"].as_array().cloned()).unwrap_or_default();
        let found = partitions.iter().find(|p| number(&p["partition"]) == Some(partition));
        match found.and_then(|p| p["leader"].as_str()).filter(|leader| !leader.is_empty()) {
            Some(leader) => Ok(leader.to_owned()),
            None => {
                bail!("{} knows no leader of {partition_group}/{partition}: {}", self.pod, status["partition_groups"])
            }
        }
    }

    /// Opens an event stream, which ends when this `Api` is dropped.
    pub(crate) fn events(&self, path: &str) -> Result<Events> {
        Client::new(self.port, STREAM_TIMEOUT).events(path)
    }

    /// Watches a group until this `Api` is dropped.
    pub(crate) fn watch(&self, group: &str) -> Result<Watch> {
        let mut events = self.events(&format!("/v1/groups/{group}/watch"))?;
        let seen = Arc::new(Mutex::new(Vec::new()));
        let sink = Arc::clone(&seen);
        std::thread::spawn(move || {
            while let Ok(event) = events.next() {
                let mut seen = sink.lock().unwrap_or_else(PoisonError::into_inner);
                seen.push((Instant::now(), event));
            }
        });
        Ok(Watch { pod: self.pod.clone(), seen })
    }

    /// Starts a thread that reads a group linearizably in a loop.
    pub(crate) fn reader(&self, group: &str) -> Reader {
        let stop = Arc::new(AtomicBool::new(false));
        let (port, path, stopped) = (self.port, format!("/v1/groups/{group}"), Arc::clone(&stop));
        Reader { stop, thread: std::thread::spawn(move || read_in_loop(port, &path, &stopped)) }
    }
}

impl Drop for Api {
    fn drop(&mut self) {
        let _ = self.forward.kill();
        let _ = self.forward.wait();
    }
}

impl GroupView {
    fn read(raw: Value) -> Result<Self> {
        let term = number(&raw["term"]).ok_or_else(|| anyhow!("no term in {raw}"))?;
        let leader = number(&raw["leader"]).filter(|id| *id != 0);
        let listed = raw["members"].as_array().cloned().unwrap_or_default();
        let pod = |member: &Value| member["sidecar"].as_str().unwrap_or_default().to_owned();
        let leader = listed.iter().find(|m| leader.is_some() && number(&m["id"]) == leader).map(pod);
        Ok(Self { term, leader, members: listed.iter().map(pod).collect(), raw })
    }

    /// Returns the leader's member ID.
    pub(crate) fn leader_id(&self) -> Option<u64> {
        number(&self.raw["leader"]).filter(|id| *id != 0)
    }
}

/// Reads a JSON number, or a decimal string, which is how the API encodes a u64.
pub(crate) fn number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok())
}

/// Iterates over a JSON array, which may be absent.
pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// A running watch.
pub(crate) struct Watch {
    pod: String,
    seen: Arc<Mutex<Vec<(Instant, Event)>>>,
}

impl Watch {
    fn seen(&self) -> MutexGuard<'_, Vec<(Instant, Event)>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Formats the events since `from` for a failure message.
    pub(crate) fn format_events(&self, from: Instant) -> String {
        let seen = self.seen();
        let lines = seen.iter().filter(|(at, _)| *at >= from);
        lines
            .map(|(at, e)| format!("\n    {:+7.0} ms {} {}", (*at - from).as_secs_f64() * 1000.0, e.kind, e.data))
            .collect()
    }

    /// Waits for a matching event after `from`, and returns it with its arrival time.
    pub(crate) fn wait(
        &self,
        what: &str,
        from: Instant,
        timeout: Duration,
        matches: impl Fn(&Event) -> bool,
    ) -> Result<(Instant, Event)> {
        poll::until(&format!("{what} from {}", self.pod), timeout, || {
            let found = self.seen().iter().find(|(at, event)| *at >= from && matches(event)).cloned();
            found.ok_or_else(|| anyhow!("events since then:{}", self.format_events(from)))
        })
    }

    /// Waits for an election after `from` with a term above `above`.
    pub(crate) fn wait_elected(&self, above: u64, from: Instant, timeout: Duration) -> Result<(Instant, Election)> {
        let term_of = |event: &Event| field(event, "elected", "term");
        let matches = |event: &Event| event.kind == "elected" && term_of(event).is_some_and(|term| term > above);
        let (at, event) = self.wait(&format!("a leader with a term above {above}"), from, timeout, matches)?;
        let term = term_of(&event).unwrap_or_default();
        let leader = field(&event, "elected", "leader").unwrap_or_default();
        Ok((at, Election { term, leader }))
    }

    /// Waits until the leader of `term` has released leadership.
    pub(crate) fn wait_vacated(&self, term: u64, from: Instant, timeout: Duration) -> Result<Instant> {
        let matches = |event: &Event| event.kind == "vacated" && field(event, "vacated", "term") == Some(term);
        Ok(self.wait(&format!("the release of term {term}"), from, timeout, matches)?.0)
    }
}

/// Returns a numeric field of an event's data.
fn field(event: &Event, kind: &str, name: &str) -> Option<u64> {
    number(&event.data[name]).or_else(|| number(&event.data[kind][name]))
}

/// The result of an election.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Election {
    pub(crate) term: u64,
    /// The leader's member ID.
    pub(crate) leader: u64,
}

/// A running reader.
pub(crate) struct Reader {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<ReadStats>,
}

/// The statistics of a [`Reader`].
#[derive(Debug)]
pub(crate) struct ReadStats {
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
    /// The longest time between two successes.
    pub(crate) longest_gap: Duration,
    /// When the longest gap ended, for finding it in logs.
    gap_ended: SystemTime,
    /// The cause of the last failure.
    pub(crate) last_failure: String,
}

impl Reader {
    /// Stops the reader. Fails if no read succeeded.
    pub(crate) fn stop(self) -> Result<ReadStats> {
        self.stop.store(true, Ordering::Relaxed);
        let reads = self.thread.join().map_err(|_| anyhow!("the reader panicked"))?;
        if reads.succeeded == 0 {
            bail!("no read succeeded: {}", reads.last_failure);
        }
        Ok(reads)
    }
}

/// Threads that read and write through several pods at once. When a pod is replaced, its thread reconnects to the new
/// pod. The longest gap is the time in which no thread succeeded, as a client that knows all pods would see it.
pub(crate) struct Readers {
    stop: Arc<AtomicBool>,
    seen: Arc<Mutex<SharedStats>>,
    threads: Vec<JoinHandle<()>>,
}

/// The state that the threads of [`Readers`] share.
struct SharedStats {
    reads: ReadStats,
    last_success: Instant,
    pods: BTreeSet<String>,
}

impl Readers {
    /// Starts one thread for each pod.
    pub(crate) fn start(kube: &Kubectl, pods: &[String], group: &str) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let seen = SharedStats { reads: ReadStats::new(), last_success: Instant::now(), pods: BTreeSet::new() };
        let seen = Arc::new(Mutex::new(seen));
        let path = format!("/v1/groups/{group}");
        let start = |pod: &String| {
            let (kube, pod, path) = (kube.clone(), pod.clone(), path.clone());
            let (stop, seen) = (Arc::clone(&stop), Arc::clone(&seen));
            std::thread::spawn(move || read_and_write_in_loop(&kube, &pod, &path, &stop, &seen))
        };
        let threads = pods.iter().map(start).collect();
        Self { stop, seen, threads }
    }

    /// Waits until every thread has succeeded once, and resets the statistics.
    pub(crate) fn wait_each(&self, timeout: Duration) -> Result<()> {
        poll::until("a read through every pod", timeout, || {
            let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
            if seen.pods.len() < self.threads.len() {
                bail!("reads succeeded in {:?}; the last failure: {}", seen.pods, seen.reads.last_failure);
            }
            seen.reads = ReadStats::new();
            Ok(())
        })
    }

    /// Stops the threads, and returns their statistics.
    pub(crate) fn stop(self) -> Result<ReadStats> {
        // The time since the last success is a gap too.
        let open = self.seen.lock().unwrap_or_else(PoisonError::into_inner).last_success.elapsed();
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads {
            thread.join().map_err(|_| anyhow!("a reader panicked"))?;
        }
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.reads.gap(open);
        Ok(std::mem::replace(&mut seen.reads, ReadStats::new()))
    }
}

impl ReadStats {
    fn new() -> Self {
        Self {
            succeeded: 0,
            failed: 0,
            longest_gap: Duration::ZERO,
            gap_ended: SystemTime::UNIX_EPOCH,
            last_failure: String::new(),
        }
    }

    fn record_success(&mut self, gap: Duration) {
        self.succeeded += 1;
        self.gap(gap);
    }

    fn gap(&mut self, gap: Duration) {
        if gap > self.longest_gap {
            (self.longest_gap, self.gap_ended) = (gap, SystemTime::now());
        }
    }

    /// Returns when the longest gap ended, as a time of day in UTC.
    pub(crate) fn gap_ended(&self) -> String {
        let day = self.gap_ended.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64() % 86_400.0;
        format!("{:02.0}:{:02.0}:{:06.3}", (day / 3_600.0).floor(), (day / 60.0).floor() % 60.0, day % 60.0)
    }
}

fn read_and_write_in_loop(kube: &Kubectl, pod: &str, path: &str, stop: &AtomicBool, seen: &Mutex<SharedStats>) {
    let mut connection = None;
    while !stop.load(Ordering::Relaxed) {
        let opened = match connection.take() {
            Some(opened) => Ok(opened),
            None => Api::open(kube, pod).map(|api| (Client::new(api.port, REQUEST_TIMEOUT), api)),
        };
        // After a failure the pod may be gone, so its port forwarding is dropped.
        let result = opened.and_then(|(client, api)| {
            client.request("GET", path, None)?.ok()?;
            client.request("PUT", &format!("/v1/maps/read/entries/{pod}"), Some(&json!("v")))?.ok()?;
            connection = Some((client, api));
            Ok(())
        });
        let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
        match result {
            Ok(()) => {
                let gap = seen.last_success.elapsed();
                seen.reads.record_success(gap);
                seen.last_success = Instant::now();
                seen.pods.insert(pod.to_owned());
            }
            Err(reason) => {
                seen.reads.failed += 1;
                seen.reads.last_failure = format!("{pod}: {reason:#}");
            }
        }
        drop(seen);
        let pause = if connection.is_some() { READ_INTERVAL } else { RECONNECT_BACKOFF };
        std::thread::sleep(pause); // plays a reader at its pace
    }
}

fn read_in_loop(port: u16, path: &str, stop: &AtomicBool) -> ReadStats {
    let mut reads = ReadStats::new();
    let client = Client::new(port, REQUEST_TIMEOUT);
    let mut last_success = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        match client.request("GET", path, None).and_then(Response::ok) {
            Ok(_) => {
                reads.record_success(last_success.elapsed());
                last_success = Instant::now();
            }
            Err(reason) => {
                reads.failed += 1;
                reads.last_failure = format!("{reason:#}");
            }
        }
        std::thread::sleep(READ_INTERVAL); // plays a reader at its pace
    }
    // The time since the last success is a gap too.
    reads.gap(last_success.elapsed());
    reads
}
