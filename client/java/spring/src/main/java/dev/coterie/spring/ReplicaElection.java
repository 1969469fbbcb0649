package dev.coterie.spring;

import dev.coterie.Coterie;
import dev.coterie.DistributedGroup;
import dev.coterie.GroupConfig;
import dev.coterie.JoinOptions;
import dev.coterie.MemberInfo;
import dev.coterie.Subscription;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.UUID;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.context.SmartLifecycle;

/** The election among the application's replicas. It joins only if a bean needs it, so an idle replica never leads. */
final class ReplicaElection implements SmartLifecycle {
  private static final Log LOG = LogFactory.getLog(ReplicaElection.class);
  /** That of Spring's own leader initiators. It stops before the scheduler, which waits for its running methods. */
  private static final int PHASE = Integer.MAX_VALUE - 1000;
  /** The key in a member's metadata by which a replica recognizes itself. */
  private static final String INSTANCE = "instance";
  /** It is no whole second, so that a step-down does not keep meeting the due times of healthy methods. */
  private static final long FAILURES_CHECK_MS = 730;

  final LeaderFailures failures;
  final AtomicLong termsBegun = new AtomicLong();
  final String groupName;
  private final Coterie client;
  private final Duration releaseTimeout;
  private final Duration confirmTimeout;
  private final Duration startTimeout;
  private final List<Consumer<LeaderTerm>> tasks = new CopyOnWriteArrayList<>();
  private boolean isRequired;
  private volatile boolean isRunning;
  private CompletableFuture<Void> leading;
  /** Completes when the methods that ran at the last stop have returned. */
  private CompletableFuture<Void> stoppedWork = CompletableFuture.completedFuture(null);
  private volatile LeaderTerm latestTerm;

  ReplicaElection(Coterie client, String groupName, CoterieProperties properties, FailoverProperties failover) {
    this.client = client;
    this.groupName = groupName;
    releaseTimeout = properties.leader().releaseTimeout();
    confirmTimeout = failover.confirmTimeout();
    startTimeout = properties.timeout();
    failures = new LeaderFailures(failover.maxFailures());
  }

  Optional<String> suspension() {
    return client.getGroup(groupName).election().suspension();
  }

  OptionalLong term() {
    LeaderTerm term = latestTerm;
    return term != null && term.isValid() ? OptionalLong.of(term.number) : OptionalLong.empty();
  }

  boolean hasName() {
    return !groupName.isEmpty();
  }

  /** Makes this replica a candidate while the context runs. */
  synchronized void require() {
    if (!hasName()) {
      throw new IllegalStateException(
          "coterie.leader.group: the leader election needs a name; set it, or spring.application.name");
    }
    isRequired = true;
    joinIfRequired();
  }

  /** Runs a task on a thread of its own in each term of this replica. */
  void inEachTerm(Consumer<LeaderTerm> task) {
    tasks.add(task);
    require();
  }

  /** Only a scheduled method's errors count against the leader. Those of another may be its caller's fault. */
  <E extends Throwable> void runIfLeader(String method, boolean isScheduled, LeaderTerm.Work<E> work) throws E {
    require(); // a lazy bean appears after the start
    LeaderTerm term = latestTerm;
    if (term != null) {
      term.<E>run(() -> failures.run(method, work, () -> isScheduled && term.isValid()));
    }
  }

  @Override
  public synchronized void start() {
    isRunning = true;
    if (!stoppedWork.isDone()) {
      stoppedWork.thenRunAsync(this::require);
    }
    joinIfRequired();
  }

  @Override
  public void stop() {
    leave().join();
  }

  @Override
  public void stop(Runnable stopped) {
    leave().thenRun(stopped);
  }

  @Override
  public boolean isRunning() {
    return isRunning;
  }

  @Override
  public int getPhase() {
    return PHASE;
  }

  /** Waits until the leader is known. Otherwise even a lone replica would skip the calls that are due at its start. */
  private void joinIfRequired() {
    if (!isRequired || !isRunning || leading != null || !stoppedWork.isDone()) {
      return;
    }
    DistributedGroup group = client.getGroup(groupName);
    String instance = UUID.randomUUID().toString();
    var decided = new CompletableFuture<Void>();

    var options = JoinOptions.defaults().withMetadata(Map.of(INSTANCE, instance)).withConfirmTimeout(confirmTimeout);
    leading = group.election().lead(options, term -> lead(group, term, decided));
    leading.whenComplete((result, error) -> {
      if (!decided.completeExceptionally(error) && !(error instanceof CancellationException)) {
        LOG.error("election failed, this replica cannot lead until it restarts group="
            + LogText.quoted(groupName), error);
      }
    });

    Subscription elections = group.election().onElection(leader -> {
      if (!instance.equals(leader.metadata().get(INSTANCE))) {
        decided.complete(null);
      }
    });
    try (elections) {
      decided.completeOnTimeout(null, startTimeout.toMillis(), TimeUnit.MILLISECONDS).join();
    } catch (CompletionException failed) {
      throw new IllegalStateException("coterie.leader.group: cannot join \"" + groupName + "\"", failed.getCause());
    }
  }

  /** Lasts until the SDK interrupts it and the term's threads have returned. The SDK then releases the term. */
  private Void lead(DistributedGroup group, long number, CompletableFuture<Void> decided) throws InterruptedException {
    applyReleaseTimeout(group);
    var term = new LeaderTerm(group.election(), number);
    try {
      LOG.info("leadership began group=" + LogText.quoted(groupName) + " term=" + number);
      termsBegun.incrementAndGet();
      latestTerm = term;
      if (!isRunning) {
        term.end(); // `leave` may have seen the term before this one
      }
      decided.complete(null);

      for (Consumer<LeaderTerm> task : tasks) {
        new Thread(() -> term.run(() -> task.accept(term)), "coterie-leader-" + groupName).start();
      }
      while (true) {
        Thread.sleep(FAILURES_CHECK_MS);
        stepDownIfFailing(group, number);
      }
    } finally {
      LOG.info("leadership ending, interrupting its methods group=" + LogText.quoted(groupName) + " term=" + number);
      term.end().join();
      failures.endTerm();
    }
  }

  private void stepDownIfFailing(DistributedGroup group, long term) throws InterruptedException {
    if (!failures.isStepDownDue(System.nanoTime())) {
      return;
    }

    try {
      boolean hasSuccessor = group.get().get().members().stream().filter(MemberInfo::candidate).count() > 1;
      if (hasSuccessor && failures.isStepDownDue(System.nanoTime())) { // A method may have begun during the read.
        LOG.warn("leader work keeps failing, stepping down group=" + LogText.quoted(groupName)
            + " failing=" + LogText.quoted(failures.failing()));
        failures.recordStepDown(System.nanoTime());
        group.election().stepDown(term, "its work keeps failing").get();
      }
    } catch (ExecutionException failed) {
      LOG.warn("step-down failed term=" + term, failed.getCause());
    }
  }

  private void applyReleaseTimeout(DistributedGroup group) throws InterruptedException {
    try {
      GroupConfig config = group.get().get().config();
      if (!config.releaseTimeout().equals(releaseTimeout)) {
        group.configure(config.withReleaseTimeout(releaseTimeout)).get();
      }
    } catch (ExecutionException failed) {
      LOG.warn("setting the release timeout failed group=" + LogText.quoted(groupName), failed.getCause());
    }
  }

  private synchronized CompletableFuture<Void> leave() {
    isRunning = false;
    if (leading != null) {
      leading.cancel(true);
      leading = null;
    }
    LeaderTerm term = latestTerm;
    if (term != null) {
      stoppedWork = term.end();
    }
    return stoppedWork;
  }
}
