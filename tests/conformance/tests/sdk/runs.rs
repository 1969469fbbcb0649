//! `Run`: what a leader, a shard or a handler has started ends with it, and before its successor begins.

use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use coterie_client::{Consistency, Group, GroupConfig, HandlerError, JoinOptions, Run, Shard};
use coterie_conformance::{run, unique_name};
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;

use crate::connect::{becomes, client, in_time};

const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy, Debug)]
enum Ending {
    Return,
    Fail,
    Panic,
}

/// A run that has spawned an endless task, and waits until the test ends it.
struct StartedRun<T> {
    claim: T,
    run: Run,
    /// How many tasks of other runs existed at its start.
    other_tasks: usize,
    end: oneshot::Sender<Ending>,
}

#[derive(Clone)]
struct Application<T> {
    started: mpsc::UnboundedSender<StartedRun<T>>,
    /// Each spawned task has a weak reference.
    tasks: Arc<()>,
}

impl<T> Application<T> {
    fn new() -> (Self, mpsc::UnboundedReceiver<StartedRun<T>>) {
        let (started, runs) = mpsc::unbounded_channel();
        (Self { started, tasks: Arc::default() }, runs)
    }

    async fn work(self, claim: T) -> Result<(), HandlerError> {
        let (run, other_tasks, task) = (Run::current(), Arc::weak_count(&self.tasks), Arc::downgrade(&self.tasks));
        run.spawn(async move {
            let _task = task;
            pending::<()>().await;
        });

        let (end, ending) = oneshot::channel();
        let _ = self.started.send(StartedRun { claim, run, other_tasks, end });
        match ending.await? {
            Ending::Return => Ok(()),
            Ending::Fail => Err("the disk is full".into()),
            Ending::Panic => panic!("expected by the test"),
        }
    }
}

async fn next<T>(runs: &mut mpsc::UnboundedReceiver<T>) -> T {
    in_time("a run starts", runs.recv()).await.expect("the application exists")
}

async fn group(release_timeout: Duration) -> Group {
    let group = client(0).await.group(unique_name("sdk-runs"));
    let config = GroupConfig { release_timeout: Some(release_timeout), ..GroupConfig::default() };
    group.create(Some(config)).await.expect("create");
    group
}

fn start<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> AbortOnDropHandle<T> {
    AbortOnDropHandle::new(tokio::spawn(future))
}

#[test]
fn a_leaders_run_and_its_tasks_end_before_the_next_term_however_it_ends() {
    run(async {
        let (group, (application, mut runs)) = (group(HOUR).await, Application::new());
        let lead = || {
            let (group, application) = (group.clone(), application.clone());
            start(async move { group.lead(JoinOptions::default(), |term| application.clone().work(term)).await })
        };

        let mut leading = lead();
        let mut current = next(&mut runs).await;
        for ending in [Some(Ending::Return), Some(Ending::Panic), None] {
            let StartedRun { claim: term, run, end, .. } = current;
            let following = lead();
            match ending {
                Some(ending) => end.send(ending).expect("it runs"),
                None => leading.abort(),
            }

            (current, leading) = (next(&mut runs).await, following);
            assert!(run.is_cancelled() && current.other_tasks == 0 && current.claim > term, "{ending:?}");
        }
        assert!(Run::try_current().is_none());
    });
}

#[test]
fn a_member_is_suspended_until_the_last_guard_of_its_cancelled_run_is_dropped() {
    run(async {
        for options in [JoinOptions::default(), JoinOptions::default().lease(HOUR)] {
            let (group, (application, mut runs)) = (group(Duration::from_millis(100)).await, Application::new());
            let member = Arc::new(group.join(options).await.expect("join"));
            let leader = member.clone();
            let _leading = start(async move { leader.lead(|term| application.clone().work(term)).await });
            let hung = next(&mut runs).await;
            let guard = hung.run.guard();

            group.step_down(None, "").await.expect("step down");
            becomes("the member is suspended", (None, true), || async {
                let info = group.get(Consistency::Linearizable).await?;
                let is_suspended = info.member(member.id()).is_some_and(|found| found.suspension.is_some());
                Ok((info.leader, is_suspended && member.suspension().is_some()))
            })
            .await;
            assert!(hung.run.is_cancelled() && runs.is_empty());

            drop(guard);
            assert!(next(&mut runs).await.claim > hung.claim);
        }
    });
}

#[test]
fn a_lead_that_follows_a_dropped_one_has_a_higher_term() {
    run(async {
        let (group, (application, mut runs)) = (group(HOUR).await, Application::new());
        let member = group.join(JoinOptions::default()).await.expect("join");
        let dropped = tokio::select! {
            ended = member.lead(|term| application.clone().work(term)) => panic!("the work does not end: {ended:?}"),
            started = next(&mut runs) => started,
        };
        assert!(in_time("it leads again", member.lead(ready)).await.expect("lead") > dropped.claim);
    });
}

#[test]
fn a_shards_run_and_its_tasks_end_before_the_next_run_however_it_ends() {
    run(async {
        let (application, mut runs) = Application::<Shard>::new();
        let _owner = start(group(HOUR).await.own_shards(1, move |shard| application.clone().work(shard)).run());

        let mut current = next(&mut runs).await;
        for ending in [Ending::Return, Ending::Fail, Ending::Panic] {
            let StartedRun { claim: shard, run, end, .. } = current;
            end.send(ending).expect("it runs");

            current = next(&mut runs).await;
            assert!(run.is_cancelled() && shard.is_cancelled() && !shard.is_held(), "{ending:?}");
            assert!(current.claim.is_held() && !current.run.is_cancelled(), "{ending:?}");
            assert_eq!((current.claim.token(), current.other_tasks), (shard.token(), 0), "{ending:?}");
        }
    });
}

#[test]
fn a_handler_outlasts_work_that_returns_and_is_cancelled_after_work_that_fails() {
    run(async {
        let group = group(HOUR).await;
        let ((working, mut works), (handling, mut handlers)) = (Application::new(), Application::<Shard>::new());
        let owner = group.own_shards(1, move |shard| working.clone().work(shard));
        let _owner = start(owner.receive("chat", move |shard, _| handling.clone().work(shard)).run());
        let first = next(&mut works).await;
        let _sender = start(async move { group.messages("chat").send_to_owner("key", "").await });
        let handler = next(&mut handlers).await;

        first.end.send(Ending::Return).expect("it runs");
        let second = next(&mut works).await;
        assert!(handler.claim.is_held() && !handler.run.is_cancelled());

        second.end.send(Ending::Fail).expect("it runs");
        let _third = next(&mut works).await;
        assert!(!handler.claim.is_held() && handler.run.is_cancelled() && handler.end.is_closed());
    });
}

#[test]
fn a_task_handlers_run_and_its_tasks_end_before_the_next_attempt_however_it_ends() {
    run(async {
        let (group, (application, mut runs)) = (group(HOUR).await, Application::new());
        let _worker = start(group.worker().handle("work", 2, move |(): (), _| application.clone().work(())).run());
        let submitted = group.queue("work").submit("").await.expect("submit");

        let mut earlier = Vec::new();
        for ending in [Ending::Fail, Ending::Panic, Ending::Return] {
            let current = next(&mut runs).await;
            assert!(earlier.iter().all(Run::is_cancelled) && current.other_tasks == 0, "before {ending:?}");
            current.end.send(ending).expect("it runs");
            earlier.push(current.run);
        }
        in_time("the task is done", submitted.end()).await.expect("done");
        assert!(earlier.iter().all(Run::is_cancelled));
    });
}
