package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs an application as a pod does: in a process of its own, with the sidecar's address in its environment. */
class EnvironmentTest extends SidecarFixture {
  /** No outgoing connection has this source address, so none takes a port before the sidecar does. */
  private static final String HOST = "127.0.0.2";

  private final List<Process> processes = new ArrayList<>();

  /** Is a candidate until its input ends, and never closes its client. */
  static final class Application {
    public static void main(String[] arguments) throws IOException {
      Coterie.fromEnvironment().getGroup(arguments[0]).election().lead(new StalledWork());
      System.in.read();
    }
  }

  @AfterEach
  void killProcesses() {
    processes.forEach(process -> process.destroyForcibly().onExit().join());
  }

  @Test
  void s8_s11_s12_leave_listeners_receive_the_member_of_a_killed_process() throws Exception {
    Events<GroupMember> joins = Events.of(group::onJoin);
    Events<GroupMember> leaves = Events.of(group::onLeave);
    Process application = startApplication("");
    GroupMember member = joins.next();

    application.destroyForcibly();

    assertEquals(member, leaves.next());
  }

  @Test
  void the_unix_socket_comes_before_the_endpoint_and_keeps_no_process_alive(@TempDir Path directory) throws Exception {
    Path socket = startSidecar(directory);
    try (Coterie overSocket = connect("unix:" + socket)) {
      // lead waits until the cluster has formed.
      overSocket.getGroup("start").election().lead(term -> term).get();

      String large = "x".repeat(1 << 20);
      overSocket.getMap(name).put("key", large).get();
      assertEquals(large, overSocket.getMap(name).asMap().get("key"));

      Process application = startApplication(socket.toString());
      awaitEquals(true, () -> overSocket.getGroup(name).election().leader().isPresent());
      assertEquals(List.of(), memberIds());

      application.getOutputStream().close();
      assertEquals(0, application.waitFor());
    }
  }

  @Test
  void a_missing_socket_is_named(@TempDir Path directory) {
    String endpoint = "unix:" + directory.resolve("missing.sock");
    try (Coterie lonely = Coterie.builder().endpoint(endpoint).timeout(Duration.ofMillis(200)).connect()) {
      assertTrue(assertFails("unreachable", lonely.getMap(name).get("key")).detail().contains(endpoint));
    }
  }

  private Process startApplication(String socket) throws IOException {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    var command = new ProcessBuilder(
        java, "-cp", System.getProperty("java.class.path"), Application.class.getName(), name);
    command.environment().putAll(Map.of("COTERIE_ENDPOINT", sidecar.endpoint(), "COTERIE_SOCKET", socket));
    return start(command);
  }

  /** The fixture's sidecar has no Unix socket, so this one starts from a file. */
  private Path startSidecar(Path directory) throws IOException {
    Path config = directory.resolve("coterie.yaml");
    try (var peer = freePort(); var api = freePort(); var health = freePort()) {
      Files.writeString(config, """
          cluster:
            local-member: {name: only}
            members:
              only: {type: persistent, address: "%1$s:%2$s"}
          management-group: {type: raft, name: system, partitions: 1, members: [only]}
          partition-groups:
            data: {type: raft, partitions: 1, members: [only]}
          api: {address: %1$s, port: %3$s}
          health: {address: %1$s, port: %4$s}
          """.formatted(HOST, peer.getLocalPort(), api.getLocalPort(), health.getLocalPort()));
    }

    Path socket = directory.resolve("api.sock");
    String program = System.getenv().getOrDefault("COTERIE_SIDECAR", "coterie-sidecar");
    start(new ProcessBuilder(program, "run", "--log=error", "--config=" + config, "--api-socket=" + socket,
        "--data-directory=" + directory.resolve("data")));
    return socket;
  }

  private Process start(ProcessBuilder command) throws IOException {
    Process process = command.redirectError(ProcessBuilder.Redirect.INHERIT).start();
    processes.add(process);
    return process;
  }

  private static ServerSocket freePort() throws IOException {
    return new ServerSocket(0, 1, InetAddress.getByName(HOST));
  }
}
