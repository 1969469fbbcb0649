package dev.coterie;

import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLite;
import dev.coterie.internal.Wire;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.LongPredicate;

/** Does for an older sidecar what a current one does itself: it keeps tasks held, counts their attempts, and waits. */
final class ReleasedSidecar {
  /** How many runs of shards start after each response of a sidecar that does not pace them. */
  static final int SHARD_STARTS = 8;
  /** The step by which a restore raises the attempt numbers of all tasks. */
  private static final int ATTEMPTS_JUMP = 1 << 20;

  private ReleasedSidecar() {}

  static boolean isUnknownOperation(Wire.Failure failure) {
    return failure.getCode().equals("invalid_argument") && failure.getMessage().contains("not known to this version");
  }

  static List<Wire.Group> withPrefix(Wire.ListGroupsResponse page, String prefix) {
    return page.getGroupsList().stream().filter(group -> group.getName().startsWith(prefix)).toList();
  }

  /** An older sidecar takes no reports of failures, so the shard stays and its work runs again. */
  static CompletableFuture<Long> shardRetryMs(CompletableFuture<Wire.FailShardResponse> reported) {
    return Futures.recover(reported.thenApply(Wire.FailShardResponse::getRetryMs),
        "not_in_this_version", () -> CompletableFuture.completedFuture(ShardRuns.RERUN_PAUSE_MS));
  }

  /** Returns whether the task's sidecar lacks starts, heartbeats and retry policies. */
  static boolean delivered(Delivery task) {
    return task.wire().getMaxAttempts() == 0;
  }

  /** Also extends a task without a hold time, to learn of its loss. */
  static void keepExtended(Scope scope, Delivery task, Supervisor.Run<?> handler, long validMs) {
    task.caller().loop.delay(scope, Math.max(validMs / 3, Heartbeats.INTERVAL_MS)).thenRun(() -> {
      if (!handler.result.isDone()) {
        task.extend(scope, 0).whenComplete((validity, error) -> {
          if (Delivery.isLost(error)) {
            task.lose(handler, Errors.unwrap(error).getMessage());
          } else {
            keepExtended(scope, task, handler, error == null ? validity.remainingMs() : 0);
          }
        });
      }
    });
  }

  static CompletableFuture<Void> applyPolicy(Scope scope, Delivery task, RetryPolicy policy, String reason) {
    int used = task.wire().getAttempt() % ATTEMPTS_JUMP;
    return policy.isLast(used)
        ? task.fail(scope, reason)
        : task.requeue(scope, Wire.RequeueRequest.newBuilder().setDelayMs(policy.pauseMs(used)));
  }

  static CompletableFuture<Void> takePermits(Scope scope, Counter taken, long permits, long limit) {
    return taken.map.caller.loop.repeat(scope, error -> Errors.hasCode(error, "out_of_range"), () -> Futures.recover(
        taken.add(scope, permits), "out_of_range",
        () -> awaitNumber(scope, taken, sum -> sum <= limit - permits).thenCompose(free -> taken.add(scope, permits))
    ).thenApply(sum -> null));
  }

  /** The watch also reports the longer keys that start with the counter's, which follow it in a snapshot. */
  static CompletableFuture<Void> awaitNumber(Scope scope, Counter counter, LongPredicate accepts) {
    return new ResumingStream<>(counter.map.caller.transport, Route.WATCH) {
      private boolean isInSnapshot;

      @Override
      MessageLite.Builder request() {
        isInSnapshot = false;
        return counter.map.watchRequest(counter.key);
      }

      @Override
      void onMessage(Wire.MapEvent event) {
        if (event.hasSnapshot() || event.hasResync()) {
          Wire.Entries part = event.hasSnapshot() ? event.getSnapshot() : event.getResync();
          if (!isInSnapshot) {
            boolean exists = part.getEntriesCount() > 0 && part.getEntries(0).getKey().equals(counter.key);
            check(exists ? part.getEntries(0).getValue() : ByteString.EMPTY);
          }
          isInSnapshot = !part.getLast();
        } else if (counter.key.equals(event.hasPut() ? event.getPut().getKey() : event.getDeleted())) {
          check(event.getPut().getValue());
        }
      }

      private void check(ByteString value) {
        try {
          if (accepts.test(counter.parse(value))) {
            done.complete(null);
          }
        } catch (CoterieException noNumber) {
          done.completeExceptionally(noNumber);
        }
      }
    }.start(scope);
  }

  /** An entrant must know this before it joins: a watch that starts later can miss that the barrier was open. */
  static CompletableFuture<Boolean> lacksWaits(Scope scope, DistributedGroup group) {
    var request = Wire.WaitForMembersRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setMembers(1).setWaitMs(1);
    var probe = group.caller.call(scope, Route.WAIT_FOR_MEMBERS, request, group.caller.timeoutMs);
    return Futures.emptyOn("not_in_this_version", Futures.emptyOn("deadline_exceeded", probe))
        .thenApply(Optional::isEmpty);
  }

  static CompletableFuture<Void> awaitMembers(Scope scope, DistributedGroup group, int size) {
    return new GroupView(group, false).until(scope, copy -> copy.members.size() >= size);
  }

  /** Joins once a watch runs, which notes the members whenever the barrier is open. */
  static CompletableFuture<LocalMember> enterBarrier(Scope scope, DistributedGroup group, int size,
      Function<Function<Membership, CompletableFuture<Void>>, CompletableFuture<LocalMember>> joinAndWait) {
    var view = new GroupView(group, false);
    var watching = new Scope();
    Set<Long> passed = new HashSet<>();

    return group.caller.call(scope, Route.CREATE_GROUP, group.createRequest()).thenCompose(created -> {
      view.until(watching, copy -> {
        if (copy.members.size() >= size) {
          passed.addAll(copy.members.keySet());
        }
        return false;
      });
      return view.until(scope, loaded -> true);
    }).thenCompose(loaded -> joinAndWait.apply(member -> {
      CompletableFuture<Void> open = scope.bind(view.until(watching, copy -> passed.contains(member.id())).copy());
      member.ended.whenComplete((ignored, error) -> open.completeExceptionally(
          Errors.permanent("member_unknown", "the membership ended before the barrier opened: enter again")));
      return open;
    })).whenComplete((member, error) -> watching.cancel());
  }
}
