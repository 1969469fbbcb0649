//! Three voters, and the pods that use them.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use coterie_cli::local::{LocalCluster, PARTITION_GROUP, Plan, READY_TIMEOUT, standard_groups};
use coterie_core::config::builder::Profile;
use coterie_proto::v1;
use coterie_proto::v1::cluster_info_client::ClusterInfoClient;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::join_stream_response::Kind;
use coterie_proto::v1::maps_client::MapsClient;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::task::{JoinHandle, JoinSet};
use tonic::transport::Channel;

pub(crate) const VOTERS: usize = 3;
const GROUP: &str = "workers";
const PUTS_IN_FLIGHT: usize = 128;

pub(crate) struct Fleet {
    pub(crate) cluster: LocalCluster,
    pub(crate) session_timeout_ms: u64,
    programs: PathBuf,
    /// The pods with a process of their own: its index in the cluster, and its application.
    pods: Vec<(usize, JoinHandle<()>)>,
    /// The processes of `coterie-pods`, and the number of pods in each.
    batches: Vec<(Child, usize)>,
    started: usize,
    suspensions: Arc<AtomicUsize>,
}

impl Fleet {
    pub(crate) async fn start(sidecar: &Path, programs: &Path, session_timeout_ms: u64) -> Result<Self> {
        let plan = Plan { sidecar: Some(sidecar.to_owned()), ..Plan::new(VOTERS) };
        let voters = plan.members.clone();
        let plan =
            plan.configure(move |_, builder| standard_groups(&voters, builder).session_timeout_ms(session_timeout_ms));
        let cluster = LocalCluster::prepare(&plan)?;
        (0..VOTERS).try_for_each(|index| cluster.spawn(index))?;
        cluster.wait_ready(READY_TIMEOUT).await?;

        let (programs, pods, batches) = (programs.to_owned(), Vec::new(), Vec::new());
        Ok(Self { cluster, session_timeout_ms, programs, pods, batches, started: 0, suspensions: Arc::default() })
    }

    pub(crate) fn len(&self) -> usize {
        self.pods.len() + self.batches.iter().map(|(_, count)| count).sum::<usize>()
    }

    pub(crate) fn voter_pids(&self) -> impl Iterator<Item = u32> {
        (0..VOTERS).filter_map(|index| self.cluster.pid(index))
    }

    pub(crate) fn client_pids(&self) -> impl Iterator<Item = u32> {
        let pods = self.pods.iter().filter_map(|(index, _)| self.cluster.pid(*index));
        pods.chain(self.batches.iter().filter_map(|(process, _)| process.id()))
    }

    /// Returns how often the applications were told of a suspended session.
    pub(crate) fn suspensions(&self) -> usize {
        self.suspensions.load(Ordering::Relaxed)
    }

    fn configure_client(&self) -> Result<usize> {
        let (name, timeout_ms) = (format!("workers-{:016}", self.started), self.session_timeout_ms);
        self.cluster.add(&name, &name, |_, builder| builder.profile(Profile::Client).session_timeout_ms(timeout_ms))
    }

    pub(crate) fn channel(&self, index: usize) -> Result<Channel> {
        Ok(Channel::from_shared(self.cluster.endpoint(index))?.connect_lazy())
    }

    pub(crate) async fn add_pod(&mut self) -> Result<()> {
        let index = self.configure_client()?;
        self.started += 1;
        self.cluster.spawn(index)?;
        let started = Instant::now();
        while !self.cluster.logs(index).contains(r#"state="running""#) {
            ensure!(started.elapsed() < READY_TIMEOUT, "a client does not start: {}", self.cluster.logs(index));
            // waits for a condition
            tokio::time::sleep(Duration::from_millis(5)).await;
        }

        let join = v1::JoinRequest { group: GROUP.into(), brief: true, ..Default::default() };
        let mut stream = GroupsClient::new(self.channel(index)?).join_stream(join).await?.into_inner();
        stream.message().await?;
        let suspensions = self.suspensions.clone();
        let application = tokio::spawn(async move {
            while let Ok(Some(message)) = stream.message().await {
                if message.kind == Some(Kind::Session(v1::SessionState::Suspended.into())) {
                    suspensions.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        self.pods.push((index, application));
        Ok(())
    }

    /// Stops the newest pod gracefully, and starts one under another name.
    pub(crate) async fn replace_pod(&mut self) -> Result<()> {
        let (index, application) = self.pods.pop().context("there is no pod")?;
        application.abort();
        self.cluster.stop(index).await?;
        self.add_pod().await
    }

    pub(crate) async fn add_batch(&mut self, count: usize) -> Result<()> {
        let mut command = Command::new(self.programs.join("coterie-pods"));
        command.arg(self.cluster.member(self.configure_client()?).config_file());
        command.args([self.started.to_string(), count.to_string()]);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;

        let output = process.stdout.take().context("the output is piped")?;
        let (mut lines, suspensions) = (BufReader::new(output).lines(), self.suspensions.clone());
        while lines.next_line().await?.context("coterie-pods has failed")? != "ready" {}
        tokio::spawn(async move {
            while let Ok(Some(_suspended)) = lines.next_line().await {
                suspensions.fetch_add(1, Ordering::Relaxed);
            }
        });

        self.started += count;
        self.batches.push((process, count));
        Ok(())
    }

    pub(crate) async fn remove_batch(&mut self, crashes: bool) -> Result<()> {
        let (mut process, _) = self.batches.pop().context("there is no batch")?;
        if crashes {
            process.start_kill()?;
        }
        // This closes the standard input.
        process.wait().await?;
        Ok(())
    }

    pub(crate) async fn restart_voter(&self, index: usize) -> Result<()> {
        self.cluster.spawn(index)?;
        self.cluster.wait_member(index, READY_TIMEOUT).await
    }

    pub(crate) async fn group(&self) -> Result<v1::Group> {
        let request = v1::GetGroupRequest { group: GROUP.into(), ..Default::default() };
        Ok(GroupsClient::new(self.channel(0)?).get(request).await?.into_inner())
    }

    /// Returns the index of the voter that leads the partition of the sessions, and its term.
    pub(crate) async fn raft_leader(&self) -> Result<(usize, u64)> {
        let status = ClusterInfoClient::new(self.channel(0)?).status(v1::StatusRequest {}).await?.into_inner();
        let group = status.partition_groups.iter().find(|group| group.name == PARTITION_GROUP);
        let [partition] = &group.context("there is no partition group")?.partitions[..] else {
            bail!("the sessions may be in any of several partitions");
        };
        let leader = (0..VOTERS).find(|index| self.cluster.member(*index).name == partition.leader);
        Ok((leader.context("there is no leader")?, partition.term))
    }

    /// Writes the same entry this often, through the first pod.
    pub(crate) async fn overwrite_one_entry(&self, count: usize) -> Result<()> {
        self.call_maps(VOTERS, count, |maps, _| put(maps, "map".into())).await
    }

    /// Creates maps, empty or of one entry each.
    pub(crate) async fn create_maps(&self, count: usize, are_empty: bool) -> Result<()> {
        self.call_maps(0, count, move |mut maps, number| async move {
            let map = format!("customer-{number:011}");
            if !are_empty {
                return put(maps, map).await;
            }
            maps.create(v1::CreateMapRequest { map, ..Default::default() }).await?;
            Ok(())
        })
        .await
    }

    /// Makes numbered calls to a sidecar, many at a time.
    async fn call_maps<F: Future<Output = Result<()>> + Send>(
        &self,
        sidecar: usize,
        count: usize,
        call: impl Fn(MapsClient<Channel>, usize) -> F + Copy + Send + 'static,
    ) -> Result<()> {
        let (maps, mut writers) = (MapsClient::new(self.channel(sidecar)?), JoinSet::new());
        for first in 0..PUTS_IN_FLIGHT {
            let maps = maps.clone();
            writers.spawn(async move {
                for number in (first..count).step_by(PUTS_IN_FLIGHT) {
                    call(maps.clone(), number).await?;
                }
                Ok(())
            });
        }
        writers.join_all().await.into_iter().collect()
    }
}

async fn put(mut maps: MapsClient<Channel>, map: String) -> Result<()> {
    maps.put(v1::PutRequest { map, key: "key".into(), ..Default::default() }).await?;
    Ok(())
}
