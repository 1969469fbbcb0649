//! Task queues.

use std::time::{Duration, SystemTime};

use coterie_client::{CompleteWhen, Error, Group, JoinOptions, Member, MemberEnd, SubmitOptions, To};
use coterie_conformance::{eventually, run, unique_name};
use futures_util::{StreamExt as _, stream};

use crate::connect::{client, in_time};

async fn join(group: &Group) -> Member {
    group.join(JoinOptions::default()).await.expect("join")
}

#[test]
fn s44_s48_s61_options_apply_to_one_producer_and_a_failed_task_fails_its_handle() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-crew"));
        group.create(None).await.expect("create");
        let queue = group.queue("mail");
        let complete_when = CompleteWhen::Replied;
        let options = SubmitOptions { max_attempts: Some(1), complete_when, ..SubmitOptions::default() };
        let once = queue.with_options(options);
        let mut consumer = queue.consume(5);
        let sent = once.submit("one try").await.expect("submit");
        let task = in_time("a task arrives", consumer.next()).await.expect("the queue exists").expect("a task");
        let without = task.clone().ack().await.expect_err("the producer requires a reply");
        assert_eq!(without.code(), "invalid_argument", "{without}");
        task.requeue().await.expect("requeue");
        let failed = in_time("the wait ends", sent.end()).await.expect_err("the only attempt is used");
        assert!(matches!(&failed, Error::TaskFailed { reason } if reason.contains("1 times")), "{failed}");
        drop(consumer);
        eventually("the consumer is removed", || async {
            let info = queue.get().await.map_err(|error| error.to_string())?;
            if info.consumers == 0 && info.dead == 1 { Ok(()) } else { Err(format!("{info:?}")) }
        })
        .await;
    });
}

#[test]
fn d8_d9_a_task_goes_to_one_member_or_to_everyone_and_reports_each_members_result() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-crew"));
        let (one, other) = (join(&group).await, join(&group).await);
        let queue = group.queue("reload");
        let to = |to| queue.with_options(SubmitOptions { to, ..SubmitOptions::default() });
        let mut of_one = queue.consume_as(one.id(), 1);
        let sent = to(To::Member(one.id())).submit("for one").await.expect("submit");
        let task = in_time("a task arrives", of_one.next()).await.expect("the queue exists").expect("a task");
        assert_eq!((&task.value()[..], task.id()), (&b"for one"[..], sent.id()));
        task.ack().await.expect("ack");
        assert_eq!(
            in_time("the wait ends", sent.ends()).await.expect("the task is done"),
            [].into(),
            "a task for one member has no per-member results"
        );

        let sent = to(To::Everyone).submit("for all").await.expect("submit");
        let task = in_time("a task arrives", of_one.next()).await.expect("the queue exists").expect("a task");
        task.reply("reloaded").await.expect("reply");
        let (one, gone) = (one.id(), other.id());
        other.leave().await.expect("leave");
        let ends = in_time("the wait ends", sent.ends()).await.expect("the task is done");
        assert_eq!(ends, [(one, MemberEnd::Done(Some("reloaded".into()))), (gone, MemberEnd::Left)].into());
    });
}

#[test]
fn a_consumer_with_an_impossible_credit_is_rejected() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-crew"));
        let mail = group.queue("mail");
        let rejected = async |credit| {
            let next = in_time("the request is rejected", mail.consume(credit).next()).await;
            next.expect("an error rather than the end of the stream").expect_err("no task").code().to_owned()
        };
        group.create(None).await.expect("create");
        assert_eq!([rejected(0).await, rejected(257).await], ["invalid_argument"; 2]);
    });
}

#[test]
fn a_dead_letter_is_no_waiting_task_and_a_missing_id_does_not_select_it() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-crew"));
        group.create(None).await.expect("create");
        let queue = group.queue("mail");
        let id = queue.submit("letter").await.expect("submit").id();
        let oldest = queue.get().await.expect("get").oldest.expect("a task is waiting");
        let age = SystemTime::now().duration_since(oldest).expect("one machine, one clock");
        assert!(age < Duration::from_secs(60), "{age:?}");

        let mut consumer = queue.consume(1);
        let task = in_time("a task arrives", consumer.next()).await.expect("the queue exists").expect("a task");
        task.fail("no such address").await.expect("fail");
        assert_eq!(queue.get().await.expect("get").oldest, None);

        for missing in [Some(0), None] {
            assert_eq!(queue.purge(missing).await.expect_err("it does not mean all").code(), "invalid_argument");
            assert_eq!(queue.redrive(missing).await.expect_err("it does not mean all").code(), "invalid_argument");
        }
        let letter = queue.dead_letters().next().await.expect("a dead letter").expect("list");
        assert_eq!((letter.id, letter.attempts, letter.reason.as_str()), (id, 1, "no such address"));
        assert_eq!((letter.value, letter.member, letter.sequence), ("letter".into(), None, None));
    });
}

#[test]
fn a_call_for_all_tasks_goes_on_beyond_the_limit_of_one_command() {
    const TASKS: u64 = coterie_core::limits::DEAD_LETTERS_PER_COMMAND_MAX as u64 + 1;
    run(async {
        let group = client(0).await.group(unique_name("sdk-crew"));
        group.create(None).await.expect("create");
        let (complete_when, retention) = (CompleteWhen::Accepted, Some(Duration::from_millis(1)));
        let expiring =
            group.queue("expiring").with_options(SubmitOptions { complete_when, retention, ..Default::default() });
        let waiting = group.queue("waiting").with_options(SubmitOptions { complete_when, ..Default::default() });
        for queue in [&expiring, &waiting] {
            let submissions = stream::iter(0..TASKS).map(|_| queue.submit("")).buffer_unordered(256);
            submissions.for_each(async |submitted| _ = submitted.expect("submit")).await;
        }
        eventually("all tasks expire", async || match expiring.get().await.expect("get").dead {
            TASKS => Ok(()),
            dead => Err(format!("{dead} are dead")),
        })
        .await;

        assert_eq!(expiring.purge_all().await.expect("purge"), TASKS);
        assert_eq!(waiting.purge_waiting().await.expect("purge"), TASKS);
    });
}

#[test]
fn an_empty_key_is_refused() {
    run(async {
        let queue = client(0).await.group(unique_name("sdk-crew")).queue("mail");
        assert_eq!(queue.submit_once("", "v").await.expect_err("it would not deduplicate").code(), "invalid_argument");
    });
}

#[test]
fn an_oversized_value_does_not_break_the_shared_stream() {
    run(async {
        let client = client(0).await;
        let lock = client.lock(unique_name("sdk-lock")).acquire().await.expect("the lock is free");
        let group = client.group(unique_name("sdk-crew"));
        let member = join(&group).await;
        let value = vec![0_u8; 5 << 20];
        let messages = group.messages("chat");
        for error in [
            group.queue("mail").submit(value.clone()).await.expect_err("the value is too large"),
            messages.send(member.id(), value.clone()).await.expect_err("the value is too large"),
            client.map(unique_name("sdk-map")).put("key", value).await.expect_err("the value is too large"),
        ] {
            assert_eq!(error.code(), "too_large", "{error}");
        }
        assert!(lock.is_held(), "the stream that holds the lock is still open");
    });
}
