//! The links between a client sidecar and the members, which a test can cut in each direction.
//!
//! ```text
//! client sidecar ──▶ localhost:PORT, which is 127.0.0.N:PORT for it ──▶ this process ──▶ member at 127.0.0.1:PORT
//! ```
//!
//! A sidecar takes the members' addresses from the registry, so its configuration cannot name a proxy. The members are
//! therefore declared at `localhost`, and each client runs in a mount namespace with a hosts file of its own.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use coterie_cli::local::LocalCluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Runs `$0.program` with the hosts file `$0.hosts`.
const WRAPPER: &str = r#"#!/bin/sh
exec unshare --mount sh -c 'mount --bind "$0.hosts" /etc/hosts && exec "$0.program" "$@"' "$0" "$@"
"#;

/// The directions in which a link is cut. Their bytes wait, as TCP retransmits them until the link is back.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cut {
    pub(crate) to_member: bool,
    pub(crate) to_client: bool,
}

impl Cut {
    pub(crate) const BOTH: Self = Self { to_member: true, to_client: true };
}

/// The links of one client sidecar.
pub(crate) struct ClientLinks {
    program: PathBuf,
    /// By member. Each open connection has a receiver.
    cuts: Vec<watch::Sender<Cut>>,
}

/// Rewrites all configuration files so that the members' addresses need the hosts file.
pub(crate) fn declare_members_by_name(cluster: &LocalCluster) -> Result<()> {
    for local in cluster.members() {
        let config = fs::read_to_string(local.config_file())?;
        fs::write(local.config_file(), config.replace("127.0.0.1:", "localhost:"))?;
    }
    Ok(())
}

impl ClientLinks {
    /// Starts a proxy for each of the first `members` sidecars, for the sidecar with the index `client`.
    pub(crate) async fn open(cluster: &LocalCluster, members: usize, client: usize) -> Result<Self> {
        let address = Ipv4Addr::new(127, 0, 0, u8::try_from(client)?);
        let program = cluster.member(client).directory.join("proxied");
        fs::write(program.with_extension("hosts"), format!("{address} localhost\n"))?;
        std::os::unix::fs::symlink(cluster.sidecar().canonicalize()?, program.with_extension("program"))?;
        fs::write(&program, WRAPPER)?;
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;

        let mut cuts = Vec::new();
        for port in (0..members).map(|member| cluster.member(member).peer_port) {
            let listener =
                TcpListener::bind((address, port)).await.with_context(|| format!("listen on {address}:{port}"))?;
            let cut = watch::Sender::new(Cut::default());
            cuts.push(cut.clone());
            tokio::spawn(async move {
                while let Ok((connection, _)) = listener.accept().await {
                    tokio::spawn(forward(connection, port, cut.subscribe()));
                }
            });
        }
        Ok(Self { program, cuts })
    }

    /// Returns the program that runs the sidecar behind these links.
    pub(crate) fn program(&self) -> &Path {
        &self.program
    }

    /// Fails if the sidecar has no connection here, in which case a cut would prove nothing.
    pub(crate) fn check_in_use(&self) -> Result<()> {
        let is_used = self.cuts.iter().any(|cut| cut.receiver_count() > 0);
        ensure!(
            is_used,
            "a client sidecar bypasses its proxy: this machine must resolve `localhost` through /etc/hosts"
        );
        Ok(())
    }

    /// Cuts or repairs the links to some members.
    pub(crate) fn set(&self, members: impl IntoIterator<Item = usize>, cut: Cut) {
        for member in members {
            self.cuts[member].send_replace(cut);
        }
    }
}

/// Connects a client to the member at `port`, until either closes its connection.
async fn forward(mut client: TcpStream, port: u16, cut: watch::Receiver<Cut>) -> Result<()> {
    let mut member = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    client.set_nodelay(true)?;
    member.set_nodelay(true)?;

    let ((from_client, to_client), (from_member, to_member)) = (client.split(), member.split());
    tokio::select! {
        ended = copy(from_client, to_member, cut.clone(), |cut| !cut.to_member) => ended,
        ended = copy(from_member, to_client, cut, |cut| !cut.to_client) => ended,
    }
}

/// Copies one direction while it is open. The end of the connection waits for that too.
async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut cut: watch::Receiver<Cut>,
    is_open: fn(&Cut) -> bool,
) -> Result<()> {
    let mut buffer = vec![0; 1 << 16];
    loop {
        let read = from.read(&mut buffer).await;
        cut.wait_for(is_open).await?;
        match read? {
            0 => return Ok(()),
            length => to.write_all(&buffer[..length]).await?,
        }
    }
}
