package dev.coterie.spring;

import dev.coterie.Coterie;
import dev.coterie.DistributedGroup;
import dev.coterie.GroupConfig;
import dev.coterie.JoinOptions;
import dev.coterie.Subscription;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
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

  private final Coterie client;
  private final String groupName;
  private final Duration releaseTimeout;
  private final Duration startTimeout;
  private final List<Consumer<LeaderTerm>> tasks = new CopyOnWriteArrayList<>();
  private boolean isRequired;
  private volatile boolean isRunning;
  private CompletableFuture<Void> leading;
  private volatile LeaderTerm latestTerm;

  ReplicaElection(Coterie client, String groupName, Duration releaseTimeout, Duration startTimeout) {
    this.client = client;
    this.groupName = groupName;
    this.releaseTimeout = releaseTimeout;
    this.startTimeout = startTimeout;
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

  <E extends Throwable> void runIfLeader(LeaderTerm.Work<E> work) throws E {
    require(); // a lazy bean appears after the start
    LeaderTerm term = latestTerm;
    if (term != null) {
      term.run(work);
    }
  }

  @Override
  public synchronized void start() {
    isRunning = true;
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
    if (!isRequired || !isRunning || leading != null) {
      return;
    }
    DistributedGroup group = client.getGroup(groupName);
    String instance = UUID.randomUUID().toString();
    var decided = new CompletableFuture<Void>();

    JoinOptions options = JoinOptions.defaults().withMetadata(Map.of(INSTANCE, instance));
    leading = group.election().lead(options, term -> lead(group, term, decided));
    leading.whenComplete((result, error) -> {
      if (!decided.completeExceptionally(error) && !(error instanceof CancellationException)) {
        LOG.error("election failed, this replica cannot lead until it restarts group=" + groupName, error);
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
      LOG.info("leadership began group=" + groupName + " term=" + number);
      latestTerm = term;
      if (!isRunning) {
        term.end(); // `leave` may have seen the term before this one
      }
      decided.complete(null);

      for (Consumer<LeaderTerm> task : tasks) {
        new Thread(() -> term.run(() -> task.accept(term)), "coterie-leader-" + groupName).start();
      }
      new CountDownLatch(1).await();
      return null;
    } finally {
      LOG.info("leadership ending, interrupting its methods group=" + groupName + " term=" + number);
      term.end().join();
    }
  }

  private void applyReleaseTimeout(DistributedGroup group) throws InterruptedException {
    try {
      GroupConfig config = group.get().get().config();
      if (!config.releaseTimeout().equals(releaseTimeout)) {
        group.configure(config.withReleaseTimeout(releaseTimeout)).get();
      }
    } catch (ExecutionException failed) {
      LOG.warn("setting the release timeout failed group=" + groupName, failed.getCause());
    }
  }

  private synchronized CompletableFuture<Void> leave() {
    isRunning = false;
    if (leading != null) {
      leading.cancel(true);
      leading = null;
    }
    LeaderTerm term = latestTerm;
    return term == null ? CompletableFuture.completedFuture(null) : term.end();
  }
}
