//! Prints the SDK's warnings about a lost leadership, shard, lock or task. Only the SDK knows their causes.

use std::fmt::Debug;

use coterie_client::LOSS_LOG_TARGET;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use crate::output::log;

/// Prints them for the life of the process.
pub(crate) fn print() {
    let only_losses = Targets::new().with_target(LOSS_LOG_TARGET, Level::WARN);
    // A program that embeds this library keeps its own subscriber.
    let _ = tracing::subscriber::set_global_default(tracing_subscriber::registry().with(LossPrinter).with(only_losses));
}

struct LossPrinter;

impl<S: Subscriber> Layer<S> for LossPrinter {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut words = Vec::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            words.push(if field.name() == "message" { format!("{value:?}") } else { format!("{field}={value:?}") });
        });
        log(words.join(" "));
    }
}
