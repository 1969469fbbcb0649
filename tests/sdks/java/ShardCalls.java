import dev.coterie.Message;
import dev.coterie.Shard;
import dev.coterie.ShardOptions;
import dev.coterie.ShardOwner;
import dev.coterie.ShardWorker;
import dev.coterie.Shards;
import java.io.IOException;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** Shards and their owners. */
final class ShardCalls {
  private ShardCalls() {}

  static Object run(Request request) {
    String key = request.text("key");
    return switch (request.call()) {
      case "group.own_shards" -> own(request);
      case "group.shards" -> request.then(request.group().shards(), ShardCalls::owners);
      case "group.owner" -> request.then(request.group().owner(key), ShardCalls::owner);
      case "group.watch_shards" -> request.follow(request.group().watchShards(shards -> request.emit(owners(shards))));
      case "shard.is_held" -> request.<Shard>object("handle").isHeld();
      case "shard.ready" -> {
        request.<Shard>object("handle").ready();
        yield null;
      }
      case "shard.contains" -> request.<Shard>object("handle").contains(key);
      case "shard.of" -> Shard.indexOf(key, request.integer("count"));
      default -> throw request.unknown();
    };
  }

  private static Object own(Request request) {
    var options = ShardOptions.defaults().withMetadata(request.has("metadata") ? request.get("metadata") : Map.of())
        .withConfirmTimeout(request.duration("confirm_timeout")).withWaitForReady(request.flag("wait_for_ready"));
    if (request.has("max_shards")) {
      options = options.withMaxShards(request.integer("max_shards"));
    }
    if (request.has("rebalance_delay_ms")) {
      options = options.withRebalanceDelay(request.duration("rebalance_delay"));
    }
    if (request.has("name")) {
      options = options.withReceiver(request.text("name"), (shard, message) -> handle(request, shard, message));
    }

    ShardWorker worker = request.group().ownShards(request.integer("count"), options, shard -> work(request, shard));
    request.onCancel(worker::stop);
    return worker.ended();
  }

  private static void work(Request request, Shard shard) throws Exception {
    Request answer = request.callBack(ownership(shard));
    if (answer.flag("panics")) {
      throw new AssertionError(answer.text("error"));
    } else if (answer.has("error")) {
      throw new IOException(answer.text("error"));
    }
  }

  private static void handle(Request request, Shard shard, Message<String, String> message) {
    var answer = new CompletableFuture<Request>();
    Map<String, Object> event = ownership(shard);
    event.putAll(Map.of("key", message.key(), "value", message.value(), "callback", Request.keep(answer)));
    request.emit(event);

    String reply = answer.join().get("result");
    (reply == null ? message.ack() : message.reply(reply)).join();
  }

  private static Map<String, Object> ownership(Shard shard) {
    return Request.fields("index", shard.index(), "token", shard.token(), "fence", Request.keep(shard.fence()),
        "handle", Request.keep(shard));
  }

  private static Object owners(Shards shards) {
    return Map.of("count", shards.count(), "rebalance_delay_ms", shards.rebalanceDelay().toMillis(),
        "whole", shards.whole(), "owners", shards.owners().stream().map(ShardCalls::owner).toList());
  }

  private static Object owner(ShardOwner owner) {
    ShardOwner.Member member = owner.member().orElse(new ShardOwner.Member(0, "", Map.of()));
    return Map.of("shard", owner.shard(), "member", member.id(), "token", owner.token(),
        "releasing", owner.releasing(), "metadata", member.metadata());
  }
}
