//! Direct messages.

use coterie_client::{Error, JoinOptions, Message, Receiver};
use coterie_conformance::{run, unique_name};

use crate::connect::{client, in_time};

type SendResult = Result<Option<bytes::Bytes>, Error>;

async fn next(receiver: &mut Receiver) -> Message {
    in_time("a message arrives", receiver.next()).await.expect("the member exists").expect("a message")
}

#[test]
fn s63_s66_s67_s68_s71_s74_s75_members_receive_messages_on_a_connection_name_and_reply() {
    run(async {
        let (here, there) = (client(0).await, client(1).await);
        let group = here.group(unique_name("sdk-crew"));
        let first = group.join(JoinOptions::default()).await.expect("join");
        let second = there.group(group.name()).join(JoinOptions::default()).await.expect("join");
        let chat = there.group(group.name()).messages("chat");
        let mut first_inbox = group.messages("chat").receive(first.id());
        let mut second_inbox = chat.receive(second.id());
        let responding = async {
            let message = next(&mut first_inbox).await;
            assert_eq!(message.value(), "who leads?");
            // The reply comes later, from another task (S74).
            tokio::spawn(message.reply("I do")).await.expect("no panic").expect("the sender is waiting");
        };
        let (response, ()) = tokio::join!(
            in_time("the send completes", send_when_open(|| chat.send_to_leader("who leads?"))),
            responding
        );
        assert_eq!(response.expect("sent").expect("a reply"), "I do");
        let ready = async { next(&mut second_inbox).await.ack().await.expect("the sender is waiting") };
        let (response, ()) =
            tokio::join!(in_time("the send completes", send_when_open(|| chat.send(second.id(), "ready?"))), ready);
        assert_eq!(response.expect("sent"), None);
        let responding = async {
            let (one, two) = tokio::join!(next(&mut first_inbox), next(&mut second_inbox));
            one.ack().await.expect("the sender is waiting");
            two.reply("2").await.expect("the sender is waiting");
        };
        let (responses, ()) = tokio::join!(in_time("both members respond", chat.send_to_all("count")), responding);
        let responses = responses.expect("the members are listed");
        let responses: Vec<_> = responses.into_iter().map(|(id, response)| (id, response.expect("sent"))).collect();
        assert_eq!(responses, [(first.id(), None), (second.id(), Some("2".into()))]);
        let gone = second.id();
        second.leave().await.expect("leave");
        let error = chat.send(gone, "still there?").await.expect_err("the member has left");
        assert_eq!(error.code(), "member_unknown", "d10");
        assert!(in_time("the member's receiver ends", second_inbox.next()).await.is_none());
    });
}

/// Retries a send until the receiver is open. A receiver opens on its first `next`, which may come after the first
/// send.
async fn send_when_open<F: Future<Output = SendResult>>(send: impl Fn() -> F) -> SendResult {
    loop {
        match send().await {
            Err(error) if error.code() == "not_receiving" => {}
            sent => return sent,
        }
    }
}

#[test]
fn concurrent_messages_arrive_in_the_order_of_sending() {
    run(async {
        let (here, there) = (client(0).await, client(1).await);
        let group = here.group(unique_name("sdk-crew"));
        let member = group.join(JoinOptions::default()).await.expect("join");
        let mut inbox = group.messages("line").receive(member.id());
        let line = there.group(group.name()).messages("line");
        let first = async { next(&mut inbox).await.ack().await.expect("the sender is waiting") };
        let (sent, ()) = tokio::join!(send_when_open(|| line.send(member.id(), "first")), first);
        sent.expect("the send completes");
        let sending = futures_util::future::join_all((0..200).map(|number| line.send(member.id(), number.to_string())));
        let receiving = async {
            let mut messages = Vec::new();
            for number in 0..200 {
                let message = next(&mut inbox).await;
                assert_eq!(message.value(), &number.to_string());
                messages.push(message);
            }
            // Acks in reverse order: no message waits for the response to another.
            let acks = messages.into_iter().rev().map(|message| async move { message.ack().await });
            futures_util::future::try_join_all(acks).await.expect("the senders are waiting");
        };
        let (responses, ()) = tokio::join!(sending, receiving);
        assert!(responses.into_iter().all(|response| response.is_ok()));
    });
}
