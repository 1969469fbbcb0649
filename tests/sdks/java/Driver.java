import dev.coterie.Coterie;
import dev.coterie.CoterieException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The Java SDK's driver for the suite of all SDKs. It translates JSON lines to the SDK's public API, and decides
 * nothing. docs/design/sdk-authors.md has the protocol.
 */
final class Driver {
  private Driver() {}

  public static void main(String[] arguments) throws IOException {
    Map<Long, Request> requests = new ConcurrentHashMap<>();
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      var request = new Request(Request.JSON.decode(line.getBytes(StandardCharsets.UTF_8)));
      if (request.call().equals("cancel")) {
        Optional.ofNullable(requests.get(request.number("id"))).ifPresent(Request::cancel);
      } else {
        requests.put(request.number("id"), request);
        request.respond(Driver::run).whenComplete((result, error) -> requests.remove(request.number("id")));
      }
    }
  }

  private static Object run(Request request) {
    return switch (request.call().split("\\.")[0]) {
      case "group", "barrier" -> GroupCalls.group(request);
      case "member" -> GroupCalls.member(request);
      case "messages", "message" -> GroupCalls.messages(request);
      case "shard" -> ShardCalls.run(request);
      case "map" -> MapCalls.map(request);
      case "counter", "limiter", "latch" -> MapCalls.numbers(request);
      case "lock", "guard" -> LockCalls.run(request);
      case "queue" -> QueueCalls.queue(request);
      case "submitted" -> QueueCalls.submitted(request);
      case "task" -> QueueCalls.task(request);
      case "worker" -> QueueCalls.worker(request);
      default -> client(request);
    };
  }

  private static Object client(Request request) {
    String prefix = request.text("prefix");
    return switch (request.call()) {
      case "client.connect" -> Request.keep(
          Coterie.builder().endpoint(request.text("endpoint")).timeout(request.duration("timeout")).connect());
      case "client.close" -> CompletableFuture.runAsync(request.<Coterie>object("handle")::close);
      case "client.status" ->
          request.then(request.client().status(), status -> Map.of("member", status.member(), "state", status.state()));
      case "client.groups" -> request.each(request.client().catalog().groups(prefix), GroupCalls::groupInfo);
      case "client.locks" -> request.each(request.client().catalog().locks(prefix), LockCalls::info);
      case "client.maps" -> request.each(
          request.client().catalog().maps(prefix), map -> Map.of("name", map.name(), "entries", map.entries()));
      case "client.queues" -> request.each(request.client().catalog().queues(request.text("group"), ""),
          queue -> Map.of("name", queue.name(), "ready", queue.ready()));
      case "policy.run" -> request.policy().run(() -> attempt(request));
      case "clock.now" -> System.currentTimeMillis();
      case "handle.forget" -> {
        Request.forget(request.number("handle"));
        yield null;
      }
      case "callback.return" -> {
        request.<CompletableFuture<Request>>object("handle").complete(request);
        yield null;
      }
      default -> throw request.unknown();
    };
  }

  private static CompletableFuture<Object> attempt(Request request) {
    var answered = new CompletableFuture<Request>();
    request.emit(Map.of("callback", Request.keep(answered)));
    return answered.thenApply(answer -> {
      if (answer.has("code")) {
        throw new CoterieException(answer.text("code"), "", answer.constant("advice", CoterieException.Retry.class));
      }
      return answer.get("result");
    });
  }
}
