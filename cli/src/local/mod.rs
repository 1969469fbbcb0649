//! A cluster of real sidecar processes on this machine.
//!
//! ```text
//! <home>/tls/ca.pem                 the certificate authority of this cluster
//! <home>/tls/tls.{pem,key}          the administrator's certificate, for [`crate::admin`]
//! <home>/<member>/tls.{pem,key}     its certificate, for member.coterie.internal or client.coterie.internal
//! <home>/<member>/config.yaml       written by the typed builder (D21, S114)
//! <home>/<member>/data/             the data directory
//! <home>/<member>/coterie.sock      the application API
//! <home>/<member>/sidecar.log       the output of all its runs
//! ```
//! Dropping the cluster kills its processes. If this process is killed, the [`reaper`] kills them.

pub use member::LocalMember;
pub use plan::{ApiPorts, Configure, HomeDir, PARTITION_GROUP, Plan, sharded_groups, standard_groups};
pub use ready::READY_TIMEOUT;
pub(crate) use sidecar::find_working_sidecar;

mod certificates;
mod files;
mod member;
mod plan;
pub mod ports;
mod process;
mod ready;
mod reaper;
mod sidecar;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use coterie_core::certificate::sidecar_names;
use coterie_core::config::builder::{Builder, Member, Profile, Security};
use coterie_core::registry::MemberKind;
use coterie_core::tenancy::ClientIdentity;
use futures_util::future::join_all;

use crate::admin::{AdminAccess, MEMBER_DNS_NAME};
use certificates::Authority;
use files::{DIRECTORY_MODE, create_directory, create_private_directory, write_file};
use process::Process;
use reaper::Reaper;

/// How long a member may take to stop before it is killed: slightly more than its graceful shutdown (20 s).
pub const STOP_GRACE: Duration = Duration::from_secs(25);
/// The longest path of a socket inside the directory of `coterie up`.
const LONGEST_SOCKET: &str = "member-32/coterie.sock";

/// A cluster of real sidecar processes. Methods identify a member by its index, starting at 0.
pub struct LocalCluster {
    home: PathBuf,
    /// Deletes the temporary directory; `None` if the directory is kept.
    _temporary: Option<tempfile::TempDir>,
    sidecar: PathBuf,
    variables: Vec<(String, String)>,
    authority: Authority,
    declared: Vec<Member>,
    members: Mutex<Vec<Arc<LocalMember>>>,
    /// By member name, the partition groups that its configuration declares, including those of profiles.
    groups: Mutex<BTreeMap<String, BTreeSet<String>>>,
    processes: Mutex<Vec<Option<Process>>>,
    reaper: Arc<Reaper>,
}

impl LocalCluster {
    /// Starts `members` members and waits until all are ready.
    pub async fn start(members: usize) -> Result<Self> {
        let cluster = Self::prepare(&Plan::new(members))?;
        cluster.start_all().await?;
        Ok(cluster)
    }

    /// Starts the members of a prepared cluster, and waits until all are ready.
    pub(crate) async fn start_all(&self) -> Result<()> {
        (0..self.members().len()).try_for_each(|index| self.spawn(index))?;
        self.wait_ready(READY_TIMEOUT).await
    }

    /// Writes the cluster's certificates and configuration files, without starting a process.
    pub fn prepare(plan: &Plan) -> Result<Self> {
        let sidecar = sidecar::find(plan.sidecar.as_deref())?;
        let (home, temporary) = create_home(&plan.home)?;
        let authority = Authority::create(&home)?;
        authority.issue(vec![certificates::OPERATOR_DNS_NAME.to_owned()], &home.join("tls"))?;
        let mut members = Vec::new();
        for (index, name) in plan.members.iter().enumerate() {
            members.push(Arc::new(allocate_member(&home, name, plan.api_ports, index)?));
        }
        let declared = members.iter().map(|member| Member::persistent(&member.name, member.peer_address())).collect();
        let removed = temporary.as_ref().map(|directory| directory.path());
        let reaper = Arc::new(Reaper::start(removed)?);
        let cluster = Self {
            home,
            _temporary: temporary,
            sidecar,
            variables: Vec::new(),
            authority,
            declared,
            processes: Mutex::new(members.iter().map(|_| None).collect()),
            members: Mutex::new(members),
            groups: Mutex::new(BTreeMap::new()),
            reaper,
        };
        for member in cluster.members() {
            let base = cluster.base_config(&member);
            let builder = match &plan.configure {
                Some(configure) => configure(&member, base),
                None => standard_groups(&plan.members, base),
            };
            cluster.write_files(&member, &builder)?;
        }
        Ok(cluster)
    }

    /// Prepares another process for the member `name`, in its own directory `label`, and returns its index. It does not
    /// start the process or change the other members' configurations.
    pub fn add(
        &self,
        label: &str,
        name: &str,
        configure: impl FnOnce(&LocalMember, Builder) -> Builder,
    ) -> Result<usize> {
        let index = self.members().len();
        let member = LocalMember {
            directory: self.home.join(label),
            ..allocate_member(&self.home, name, ApiPorts::Free, index)?
        };
        self.write_files(&member, &configure(&member, self.base_config(&member)))?;
        locked(&self.members).push(Arc::new(member));
        locked(&self.processes).push(None);
        Ok(index)
    }

    /// Like [`LocalCluster::add`], for a client sidecar with the certificate that the operator issues to a pod.
    pub fn add_client(
        &self,
        name: &str,
        identity: &ClientIdentity,
        configure: impl FnOnce(Builder) -> Builder,
    ) -> Result<usize> {
        let index = self.add(name, name, |_, builder| configure(builder.profile(Profile::Client)))?;
        self.issue_client_certificate(index, Some(identity))?;
        Ok(index)
    }

    /// Replaces a client sidecar's certificate with one that is bound to its name.
    pub fn issue_client_certificate(&self, index: usize, identity: Option<&ClientIdentity>) -> Result<()> {
        let client = self.member(index);
        self.authority.issue(sidecar_names(certificates::CLIENT_DNS_NAME, &client.name, identity), &client.directory)
    }

    /// Sets an environment variable of members that start afterwards.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.push((name.to_owned(), value.to_owned()));
    }

    /// Returns a member's process ID; `None` if it was not started.
    pub fn pid(&self, index: usize) -> Option<u32> {
        locked(&self.processes)[index].as_ref().map(Process::pid)
    }

    /// Returns all members.
    pub fn members(&self) -> Vec<Arc<LocalMember>> {
        locked(&self.members).clone()
    }

    /// Returns one member.
    ///
    /// # Panics
    /// If the index is out of range, as do all methods that take an index.
    pub fn member(&self, index: usize) -> Arc<LocalMember> {
        locked(&self.members)[index].clone()
    }

    /// Returns the URL of a member's application API.
    pub fn endpoint(&self, index: usize) -> String {
        self.member(index).endpoint()
    }

    /// Returns the address and certificate for administering the cluster through this member.
    pub fn access(&self, index: usize) -> AdminAccess {
        AdminAccess { member: self.member(index).peer_address(), identity: self.home.join("tls") }
    }

    /// Returns a member's data directory.
    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.member(index).data_directory()
    }

    /// Returns the log of all of a member's runs.
    pub fn logs(&self, index: usize) -> String {
        fs::read_to_string(self.member(index).log_file()).unwrap_or_default()
    }

    /// Returns the directory with the cluster's files.
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// Returns the path of the sidecar binary.
    pub fn sidecar(&self) -> &Path {
        &self.sidecar
    }

    /// Returns the reaper, for other processes that must not outlive the cluster.
    pub(crate) fn reaper(&self) -> &Reaper {
        &self.reaper
    }

    /// Starts a member's process, without waiting for it to become ready.
    pub fn spawn(&self, index: usize) -> Result<()> {
        self.spawn_with(index, &self.sidecar)
    }

    /// Starts a member like [`LocalCluster::spawn`], with another sidecar binary.
    pub fn spawn_with(&self, index: usize, sidecar: &Path) -> Result<()> {
        let process = Process::spawn(sidecar, &self.variables, self.member(index), self.reaper.clone())?;
        locked(&self.processes)[index] = Some(process);
        Ok(())
    }

    /// Kills a member (SIGKILL), and waits until it has exited. Does nothing if it is not running.
    pub fn kill(&self, index: usize) -> Result<()> {
        locked(&self.processes)[index].take().map_or(Ok(()), Process::kill)
    }

    /// Stops a member (SIGTERM, and SIGKILL after [`STOP_GRACE`]), and waits until it has exited.
    pub async fn stop(&self, index: usize) -> Result<Option<ExitStatus>> {
        let process = locked(&self.processes)[index].take();
        match process {
            Some(process) => process.stop(STOP_GRACE).await.map(Some),
            None => Ok(None),
        }
    }

    /// Kills a member if it is running, starts it, and waits until it is ready.
    pub async fn restart(&self, index: usize) -> Result<()> {
        self.kill(index)?;
        self.spawn(index)?;
        self.wait_member(index, READY_TIMEOUT).await
    }

    /// Freezes a member (SIGSTOP).
    pub fn pause(&self, index: usize) -> Result<()> {
        self.signal(index, rustix::process::Signal::STOP)
    }

    /// Resumes a frozen member (SIGCONT).
    pub fn resume(&self, index: usize) -> Result<()> {
        self.signal(index, rustix::process::Signal::CONT)
    }

    /// Returns a member's exit status; `None` if it is running or was not started.
    pub fn exit_status(&self, index: usize) -> Option<ExitStatus> {
        locked(&self.processes)[index].as_mut().and_then(Process::exit_status)
    }

    /// Waits until every running member is ready: `/readyz` passes, the member has joined the cluster, and every
    /// partition that it knows has a leader.
    pub async fn wait_ready(&self, timeout: Duration) -> Result<()> {
        let count = locked(&self.processes).len();
        let running: Vec<usize> = (0..count).filter(|index| self.pid(*index).is_some()).collect();
        for index in running {
            self.wait_member(index, timeout).await?;
        }
        Ok(())
    }

    /// Waits until one member is ready; see [`LocalCluster::wait_ready`].
    pub async fn wait_member(&self, index: usize, timeout: Duration) -> Result<()> {
        let member = self.member(index);
        let start = Instant::now();
        loop {
            let why = match ready::check(&member.endpoint(), member.health_port, &self.expected_groups()).await {
                Ok(()) => return Ok(()),
                Err(why) => why,
            };
            if let Some(status) = self.exit_status(index) {
                let log = ready::log_tail(&self.logs(index));
                bail!("{} exited with {status}; its log ends with:\n{log}", member.name);
            }
            if start.elapsed() > timeout {
                let log = ready::log_tail(&self.logs(index));
                bail!("{} was not ready after {:?}: {why}; its log ends with:\n{log}", member.name, start.elapsed());
            }
            tokio::time::sleep(ready::POLL_INTERVAL).await;
        }
    }

    /// Stops all running members concurrently, and returns their exit statuses.
    pub async fn stop_all(&self) -> Result<Vec<ExitStatus>> {
        let processes: Vec<Process> = locked(&self.processes).iter_mut().filter_map(Option::take).collect();
        let stops = join_all(processes.into_iter().map(|process| process.stop(STOP_GRACE)));
        stops.await.into_iter().collect()
    }

    /// Returns a member's configuration without any partition group.
    fn base_config(&self, member: &LocalMember) -> Builder {
        let path = |path: PathBuf| path.to_string_lossy().into_owned();
        let builder = Builder::new()
            .cluster("local")
            .local_member(&member.name)
            .data_directory(path(member.data_directory()))
            .api_port(member.api_port)
            .api_socket(path(member.socket()))
            .health_port(member.health_port)
            .security(Security::Certificates {
                ca: path(self.authority.certificate.clone()),
                certificate: path(member.directory.join("tls.pem")),
                key: path(member.directory.join("tls.key")),
            });
        self.declared.iter().cloned().fold(builder, Builder::member)
    }

    fn write_files(&self, member: &LocalMember, builder: &Builder) -> Result<()> {
        create_private_directory(&member.directory)?;
        // An invalid configuration declares nothing. The sidecar reports the error when it starts.
        let config = builder.build();
        let is_client = config
            .as_ref()
            .is_ok_and(|config| config.local.kind == MemberKind::Ephemeral && config.local.address.is_none());
        let role = if is_client { certificates::CLIENT_DNS_NAME } else { MEMBER_DNS_NAME };
        self.authority.issue(vec![role.to_owned()], &member.directory)?;

        let declared = config.map(|config| config.partition_groups).unwrap_or_default();
        let declared = declared.into_keys().map(|name| name.to_string()).collect();
        locked(&self.groups).insert(member.name.clone(), declared);
        write_file(&member.config_file(), &builder.to_yaml())
    }

    /// Returns the partition groups that the configurations of the running members declare.
    fn expected_groups(&self) -> BTreeSet<String> {
        let groups = locked(&self.groups);
        let members = self.members();
        let running = locked(&self.processes);
        let running_members = members.iter().zip(running.iter()).filter(|(_, process)| process.is_some());
        running_members.filter_map(|(member, _)| groups.get(&member.name)).flatten().cloned().collect()
    }

    fn signal(&self, index: usize, signal: rustix::process::Signal) -> Result<()> {
        locked(&self.processes)[index].as_ref().map_or(Ok(()), |process| process.signal(signal))
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        for process in locked(&self.processes).iter_mut().filter_map(Option::take) {
            // If the kill fails, the reaper repeats it when it is dropped with this object.
            let _ = process.kill();
        }
    }
}

/// Locks a mutex and ignores poisoning, because no update behind these locks can be left half done.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn create_home(home: &HomeDir) -> Result<(PathBuf, Option<tempfile::TempDir>)> {
    let temporary = || {
        let create = |parent: PathBuf| {
            let permissions = fs::Permissions::from_mode(DIRECTORY_MODE);
            let created = tempfile::Builder::new().prefix("coterie-").permissions(permissions).tempdir_in(&parent);
            created.with_context(|| format!("create a directory in {}", parent.display()))
        };
        let directory = create(std::env::temp_dir())?;
        // A socket's path has at most 103 bytes on macOS and 107 on Linux. Without its socket, a member serves only TCP.
        let has_room = SocketAddr::from_pathname(directory.path().join(LONGEST_SOCKET)).is_ok();
        anyhow::Ok(if has_room { directory } else { create("/tmp".into()).unwrap_or(directory) })
    };
    match home {
        HomeDir::Temporary => temporary().map(|directory| (directory.path().to_owned(), Some(directory))),
        HomeDir::TemporaryKept => temporary().map(|directory| (directory.keep(), None)),
        HomeDir::At(path) => {
            create_directory(path)?;
            let path = path.canonicalize().with_context(|| format!("find {}", path.display()))?;
            Ok((path, None))
        }
    }
}

fn allocate_member(home: &Path, name: &str, api_ports: ApiPorts, index: usize) -> Result<LocalMember> {
    let (api_port, health_port) = match api_ports {
        ApiPorts::Free => (ports::free()?, ports::free()?),
        ApiPorts::From(first) => {
            let api = u16::try_from(usize::from(first) + 10 * index).ok().context(ports::NO_PORT)?;
            (ports::check(api)?, ports::check(api.saturating_add(2))?)
        }
    };
    let (peer_port, directory) = (ports::free()?, home.join(name));
    Ok(LocalMember { name: name.to_owned(), api_port, peer_port, health_port, directory })
}
