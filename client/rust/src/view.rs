//! A local copy of a group that a watch keeps up to date.

use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::error::{CallKind, Error};
use crate::follow;
use crate::group::Group;
use crate::types::{Event, EventKind, GroupInfo, MemberId, MemberInfo, SessionState, Term};
use crate::watch::Watch;

/// A local copy of a group's members, leader and term that updates automatically. Returned by [`Group::view`]; cheap to
/// clone.
///
/// ```no_run
/// # async fn example(group: coterie_client::Group) -> Result<(), coterie_client::Error> {
/// let mut view = group.view().await?;
/// let info = view.wait_for(|group| group.members.len() == 3).await?;
/// println!("three members have joined; the leader is {:?}", info.leader);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct View {
    state: watch::Receiver<State>,
    _task: Arc<AbortOnDropHandle<()>>,
}

#[derive(Clone, Debug)]
struct State {
    info: Arc<GroupInfo>,
    session: SessionState,
    ended: Option<Error>,
}

impl Group {
    /// Returns a local copy of the group that updates automatically. Waits for the initial state.
    ///
    /// # Errors
    /// `group_unknown` if the group does not exist.
    pub async fn view(&self) -> Result<View, Error> {
        let mut watch = self.watch();
        let first = tokio::time::timeout(self.client().options().timeout, first(&mut watch));
        let info = first.await.map_err(|_| Error::timeout(CallKind::Read))??;
        let (sender, state) = watch::channel(State { info: Arc::new(info), session: SessionState::Live, ended: None });
        let task = tokio::spawn(update(watch, sender));
        Ok(View { state, _task: Arc::new(AbortOnDropHandle::new(task)) })
    }
}

impl View {
    /// Returns the group's state after the last received change.
    pub fn get(&self) -> Arc<GroupInfo> {
        self.state.borrow().info.clone()
    }

    /// Returns the members, in join order.
    pub fn members(&self) -> Vec<MemberInfo> {
        self.get().members.clone()
    }

    /// Returns the leader's ID, if the group has a leader.
    pub fn leader(&self) -> Option<MemberId> {
        self.get().leader
    }

    /// Returns the current term.
    pub fn term(&self) -> Term {
        self.get().term
    }

    /// Returns whether the view is current. It may be stale in any state but [`SessionState::Live`].
    /// [`SessionState::Lost`] means that updates have stopped, because the group was deleted or the watch failed.
    pub fn session(&self) -> SessionState {
        self.state.borrow().session
    }

    /// Waits for the next change of the group or of [`View::session`]. Fails if the view has ended.
    pub async fn changed(&mut self) -> Result<Arc<GroupInfo>, Error> {
        if self.state.changed().await.is_err() {
            return Err(self.end());
        }
        Ok(self.state.borrow_and_update().info.clone())
    }

    /// Waits until the group satisfies `wanted`; returns immediately if it already does. Fails if the view has ended.
    pub async fn wait_for(&mut self, mut wanted: impl FnMut(&GroupInfo) -> bool) -> Result<Arc<GroupInfo>, Error> {
        let found = self.state.wait_for(|state| wanted(&state.info)).await.map(|state| state.info.clone());
        found.map_err(|_| self.end())
    }

    fn end(&self) -> Error {
        self.state.borrow().ended.clone().unwrap_or(Error::Disconnected { message: "the group was deleted".to_owned() })
    }
}

async fn first(watch: &mut Watch) -> Result<GroupInfo, Error> {
    while let Some(event) = watch.next().await {
        if let EventKind::Snapshot(info) | EventKind::Resync(info) = event?.kind {
            return Ok(*info);
        }
    }
    Err(Error::Protocol { missing: "snapshot" })
}

async fn update(mut watch: Watch, state: watch::Sender<State>) {
    while let Some(event) = watch.next().await {
        state.send_modify(|state| match event {
            Ok(event) => apply(state, event),
            Err(error) => state.ended = Some(error),
        });
    }
    state.send_modify(|state| state.session = SessionState::Lost);
}

fn apply(state: &mut State, event: Event) {
    if let EventKind::Connection(session) = event.kind {
        state.session = session;
        return;
    }
    follow::apply(Arc::make_mut(&mut state.info), event);
}
