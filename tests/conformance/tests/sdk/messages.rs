//! Direct messages.

use coterie_client::{Error, JoinOptions, Message, Receiver};
use coterie_conformance::{run, unique_name};

use crate::connect::{client, in_time};

type SendResult = Result<Option<bytes::Bytes>, Error>;

async fn next(receiver: &mut Receiver) -> Message {
    in_time("a message arrives", receiver.next()).await.expect("the member exists").expect("a message")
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
