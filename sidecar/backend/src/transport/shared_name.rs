//! Messages to client sidecars that share a name. Each gets the message, and only the one that holds the member delivers it.

use coterie_core::ErrorCode;
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::{Messaged, messaged};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use crate::transport::link::client::CallError;

type Answer = Result<Body, CallError>;

/// What a response proves about the message, from weakest to strongest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    NotHolder,
    Undelivered,
    MaybeDelivered,
    FromHolder,
}

fn evidence(answer: &Answer) -> Evidence {
    match answer {
        Ok(Body::Messaged(Messaged { result: Some(messaged::Result::Failure(failure)) })) => {
            match ErrorCode::from_label(&failure.code) {
                Some(ErrorCode::MemberUnknown) => Evidence::NotHolder,
                Some(ErrorCode::NotReceiving | ErrorCode::MemberSuspended | ErrorCode::Unknown) => Evidence::FromHolder,
                _ => Evidence::Undelivered,
            }
        }
        Ok(_) => Evidence::FromHolder,
        Err(CallError::NeverSent(_)) => Evidence::Undelivered,
        Err(CallError::Unanswered(_)) => Evidence::MaybeDelivered,
    }
}

/// Returns the response of the sidecar that has the group member as soon as it arrives, or else the strongest response.
pub(super) async fn answer_of_holder(mut calls: FuturesUnordered<impl Future<Output = Answer>>) -> Answer {
    let mut best = calls.next().await.expect("there is at least one call");
    while evidence(&best) < Evidence::FromHolder {
        let Some(next) = calls.next().await else { break };
        best = std::cmp::max_by_key(best, next, evidence);
    }
    best
}

#[cfg(test)]
mod tests {
    use coterie_proto::peer::Failure;

    use super::*;

    #[tokio::test]
    async fn a_message_that_one_process_may_have_delivered_is_never_reported_undelivered() {
        let failed = |code: ErrorCode| {
            let failure = Failure { code: code.label().to_owned(), message: String::new() };
            Ok(Body::Messaged(Messaged { result: Some(messaged::Result::Failure(failure)) }))
        };
        let silent = Err(CallError::Unanswered(String::new()));
        let answers = [failed(ErrorCode::Overloaded), silent.clone(), failed(ErrorCode::MemberUnknown)];
        assert_eq!(answer_of_holder(answers.into_iter().map(std::future::ready).collect()).await, silent);
    }
}
