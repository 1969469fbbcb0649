package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.coterie.junit.CoterieExtension;
import dev.coterie.junit.Sidecar;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;

/** Gives a class a sidecar, and each of its tests two clients, a name of its own, and a group of that name. */
@ExtendWith(CoterieExtension.class)
@Timeout(value = 3, unit = TimeUnit.MINUTES, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
abstract class SidecarFixture {
  /** Allows for a loaded machine. No test waits for it to pass. */
  static final Duration PATIENCE = Duration.ofMinutes(1);

  final String name = UUID.randomUUID().toString();
  Sidecar sidecar;
  Coterie client;
  Coterie otherClient;
  DistributedGroup group;
  /** The same group, through the other client. */
  DistributedGroup remote;

  /** Asking for the sidecar here makes the tests of the class share it. */
  @BeforeAll
  static void share(Sidecar shared) {}

  @BeforeEach
  final void connectClients(Sidecar shared) throws Exception {
    sidecar = shared;
    client = connect(sidecar.endpoint());
    otherClient = connect(sidecar.endpoint());

    group = client.getGroup(name);
    remote = otherClient.getGroup(name);
    group.create(GroupConfig.defaults().withReleaseTimeout(Duration.ofHours(1))).get();
  }

  @AfterEach
  final void closeClients() {
    client.close();
    otherClient.close();
  }

  /** Reads the group from the cluster, not from a client's view. */
  final List<Long> memberIds() throws Exception {
    return remote.get().get().members().stream().map(MemberInfo::id).toList();
  }

  final LockInfo lockState() throws Exception {
    return otherClient.getLock(name).get().get();
  }

  final QueueInfo queueState(String queue) throws Exception {
    return remote.tasks().queue(queue).get().get();
  }

  static Coterie connect(String endpoint) {
    return Coterie.builder().endpoint(endpoint).timeout(PATIENCE).connect();
  }

  static CoterieException assertFails(String code, Future<?> future) {
    var thrown = assertThrows(ExecutionException.class, () -> future.get(PATIENCE.toSeconds(), TimeUnit.SECONDS));
    var error = assertInstanceOf(CoterieException.class, thrown.getCause());
    assertEquals(code, error.code(), error.getMessage());
    return error;
  }

  static <T> void awaitEquals(T expected, Callable<T> read) throws Exception {
    long deadline = System.nanoTime() + PATIENCE.toNanos();
    T actual = read.call();
    while (!expected.equals(actual) && System.nanoTime() - deadline < 0) {
      Thread.sleep(10); // waits for a condition
      actual = read.call();
    }
    assertEquals(expected, actual);
  }
}
