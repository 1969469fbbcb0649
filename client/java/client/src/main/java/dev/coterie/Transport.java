package dev.coterie;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;

/** Opens the connections and the streams of operations that the calls need. It belongs to the I/O thread. */
final class Transport {
  final IoLoop loop;
  final Endpoint endpoint;
  final WriteIds ids = new WriteIds(System.currentTimeMillis(), BootClock.SYSTEM::nowMs);
  private final String token;
  /** The last takes new calls. The others finish theirs while the sidecar stops. */
  private final ArrayDeque<GrpcConnection> connections = new ArrayDeque<>();
  private final List<OperationStream> ordinaryStreams = new ArrayList<>();
  private final List<OperationStream> priorityStreams = new ArrayList<>();
  private final VersionCheck versionCheck = new VersionCheck(this::openUnchecked);

  Transport(IoLoop loop, Endpoint endpoint, String token) {
    this.loop = loop;
    this.endpoint = endpoint;
    this.token = token;
  }

  GrpcConnection connect() {
    if (connections.isEmpty() || !connections.getLast().takesCalls()) {
      connections.removeIf(GrpcConnection::isClosed);
      connections.add(new GrpcConnection(loop, endpoint, token));
    }
    return connections.getLast();
  }

  void open(GrpcCall call) {
    versionCheck.admit(call);
  }

  private void openUnchecked(GrpcCall call) {
    if (loop.isClosed()) {
      call.fail(Errors.closed());
    } else if (!call.ended.isDone()) {
      try {
        connect().open(call);
      } catch (RuntimeException noSocket) {
        call.fail(Errors.disconnected(noSocket.toString()));
      }
    }
  }

  /** Ordinary operations queue for one stream. The others get a further stream when the windows are full. */
  void send(Operation<?> operation, boolean isOrdinary) {
    List<OperationStream> streams = isOrdinary ? ordinaryStreams : priorityStreams;
    for (OperationStream stream : streams) {
      if (!stream.ended.isDone() && (isOrdinary || stream.hasRoomFor(operation))) {
        stream.enqueue(operation);
        return;
      }
    }

    var stream = new OperationStream(loop);
    streams.removeIf(other -> other.ended.isDone());
    streams.add(stream);
    stream.enqueue(operation);
    open(stream);
  }

  void close() {
    connections.forEach(connection -> connection.close(Errors.closed()));
  }
}
