package dev.coterie;

import com.google.protobuf.MessageLite;
import io.netty.buffer.ByteBuf;
import io.netty.buffer.Unpooled;
import io.netty.handler.codec.http2.Http2Headers;
import java.io.IOException;
import java.net.URLDecoder;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/**
 * One gRPC call on a {@link GrpcConnection}.
 *
 * <pre>
 * waiting ── the connection is ready ──▶ started ── headers ──▶ accepted ── trailers ──▶ ended
 * </pre>
 */
abstract class GrpcCall {
  /** A message starts with a compression flag and its length. */
  private static final int PREFIX_BYTES = 5;
  /** A listing of the largest group stays below this. */
  private static final int RESPONSE_BYTES_MAX = 64 << 20;

  final String method;
  final Map<String, String> metadata = new HashMap<>();
  /** Completes before the sidecar can see the end. Completing it from outside cancels the call. */
  final CompletableFuture<Void> ended = new CompletableFuture<>();
  private final MessageLite request;
  private final ByteBuffer prefix = ByteBuffer.allocate(PREFIX_BYTES);
  private ByteBuffer part = prefix;
  private GrpcConnection connection;
  private int streamId;
  private boolean isAccepted;

  /** The request is null for a call that sends many. */
  GrpcCall(String method, MessageLite request) {
    this.method = method;
    this.request = request;
  }

  abstract void onMessage(byte[] message) throws IOException;

  void onStarted() {
    send(request.toByteArray());
  }

  void onAccepted() {}

  /** Runs an action once the messages so far are handled. Until then, further messages stay in the sidecar. */
  void whenRead(Runnable action) {
    action.run();
  }

  /** Returns whether the request may have reached the sidecar. */
  final boolean isStarted() {
    return streamId != 0;
  }

  final boolean isAccepted() {
    return isAccepted;
  }

  final int streamId() {
    return streamId;
  }

  final void describe(long timeoutMs, WriteIds.WriteId id, Scope scope) {
    metadata.put("coterie-timeout-ms", Long.toString(timeoutMs));
    if (id != null) {
      metadata.put("coterie-client-id", id.client().toString());
      metadata.put("coterie-request-id", id.request().toString());
    }
    if (!scope.traceparent.isEmpty()) {
      metadata.put("traceparent", scope.traceparent);
    }
  }

  final void start(GrpcConnection carrier, int id) {
    connection = carrier;
    streamId = id;
    onStarted();
  }

  final void send(byte[] message) {
    byte[] header = ByteBuffer.allocate(PREFIX_BYTES).putInt(1, message.length).array();
    connection.send(streamId, Unpooled.wrappedBuffer(header, message), request != null);
  }

  final void fail(CoterieException cause) {
    ended.completeExceptionally(cause);
  }

  final void receive(ByteBuf data) {
    try {
      while (!ended.isDone()) {
        int count = Math.min(part.remaining(), data.readableBytes());
        data.readBytes(part.array(), part.position(), count);
        if (part.position(part.position() + count).hasRemaining()) {
          return;
        }

        if (part == prefix) {
          part = ByteBuffer.allocate(Arguments.within("length", prefix.getInt(1), 0, RESPONSE_BYTES_MAX));
        } else {
          byte[] message = part.array();
          part = prefix.clear();
          onMessage(message);
        }
      }
    } catch (IOException | IllegalArgumentException malformed) {
      fail(Errors.permanent("protocol", "the sidecar's response is malformed: " + malformed.getMessage()));
    }
  }

  final void receive(Http2Headers headers, boolean isLast) {
    if (!isLast && "200".contentEquals(headers.get(":status", ""))) {
      isAccepted = true;
      onAccepted();
      return;
    }

    String status = headers.get("grpc-status", "").toString();
    String code = headers.get("coterie-code", "").toString();
    String escaped = headers.get("grpc-message", "the call ended without a status").toString();
    String message = URLDecoder.decode(escaped.replace("+", "%2B"), StandardCharsets.UTF_8);
    boolean isUnimplemented = status.equals("12");
    if (status.equals("0")) {
      ended.complete(null);
    } else if (isUnimplemented && !code.equals("not_in_this_version")) {
      String cause = "the sidecar is of an earlier release than this SDK";
      fail(Errors.permanent("not_in_this_version", cause + ": upgrade the sidecar before the SDK"));
    } else if (code.isEmpty()) {
      fail(Errors.disconnected(message));
    } else {
      String advice = headers.get("coterie-retry", "").toString();
      fail(Errors.fromSidecar(code, message, advice, headers.getLong("coterie-next-number", 0)));
    }
  }
}
