package dev.coterie;

import io.netty.buffer.ByteBuf;
import io.netty.channel.Channel;
import io.netty.channel.ChannelHandlerContext;
import io.netty.channel.ChannelInboundHandlerAdapter;
import io.netty.channel.socket.nio.NioDomainSocketChannel;
import io.netty.channel.socket.nio.NioSocketChannel;
import io.netty.handler.codec.http2.DefaultHttp2Headers;
import io.netty.handler.codec.http2.Http2ConnectionHandler;
import io.netty.handler.codec.http2.Http2ConnectionHandlerBuilder;
import io.netty.handler.codec.http2.Http2Error;
import io.netty.handler.codec.http2.Http2EventAdapter;
import io.netty.handler.codec.http2.Http2Exception;
import io.netty.handler.codec.http2.Http2Headers;
import io.netty.handler.codec.http2.Http2Settings;
import io.netty.handler.codec.http2.Http2Stream;
import io.netty.util.AsciiString;
import java.net.InetSocketAddress;
import java.net.SocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** One HTTP/2 connection to the sidecar. It never reconnects. */
final class GrpcConnection extends Http2EventAdapter {
  /** What the sidecar may send ahead of a slow listener. */
  private static final int STREAM_WINDOW_BYTES = 128 << 10;
  /** So large that slow listeners delay no other stream. */
  private static final int CONNECTION_WINDOW_BYTES = 1 << 30;
  /** Two intervals exceed the default session timeout, because closing the connection ends its memberships. */
  private static final long PING_INTERVAL_MS = 10_000;

  private final Endpoint endpoint;
  private final String token;
  private final Channel channel;
  private final Http2ConnectionHandler http2;
  private final ChannelHandlerContext context;
  private final Future<?> pings;
  private final Set<GrpcCall> waiting = new LinkedHashSet<>();
  private final Map<Integer, GrpcCall> started = new HashMap<>();
  private int nextStreamId = 1;
  private boolean isReady;
  private boolean isSilent = true;
  private CoterieException failure;

  GrpcConnection(IoLoop loop, Endpoint endpoint, String token) {
    this.endpoint = endpoint;
    this.token = token;
    http2 = new Http2ConnectionHandlerBuilder().server(false).frameListener(this)
        .initialSettings(new Http2Settings().pushEnabled(false).initialWindowSize(STREAM_WINDOW_BYTES))
        .encoderEnforceMaxConcurrentStreams(true).gracefulShutdownTimeoutMillis(0).build();
    http2.connection().addListener(this);

    channel = endpoint.address() instanceof InetSocketAddress ? new NioSocketChannel() : new NioDomainSocketChannel();
    channel.pipeline().addLast(new SocketEvents(), http2);
    context = channel.pipeline().context(http2);
    loop.register(channel);
    pings = channel.eventLoop()
        .scheduleWithFixedDelay(this::ping, PING_INTERVAL_MS, PING_INTERVAL_MS, TimeUnit.MILLISECONDS);

    loop.spawn(() -> {
      SocketAddress address = endpoint.resolve();
      loop.execute(() -> channel.connect(address, channel.newPromise().addListener(connected -> {
        if (!connected.isSuccess()) {
          close(Errors.disconnected(Objects.toString(connected.cause().getMessage(), "the host is unknown")));
        }
      })));
    });
  }

  boolean takesCalls() {
    return failure == null && nextStreamId > 0 && !http2.connection().goAwayReceived();
  }

  boolean isClosed() {
    return failure != null;
  }

  void open(GrpcCall call) {
    if (isReady) {
      start(call);
    } else {
      waiting.add(call);
    }

    // The reset waits for its turn, so that all holders know of their loss before the sidecar can act on it.
    call.ended.whenComplete((ignored, error) -> {
      waiting.remove(call);
      if (started.remove(call.streamId()) != null && failure == null) {
        channel.eventLoop().execute(() -> reset(call));
      }
    });
  }

  void send(int streamId, ByteBuf data, boolean isLast) {
    http2.encoder().writeData(context, streamId, data, 0, isLast, context.newPromise());
    channel.flush();
  }

  /** Ends the calls, and only then the connection. */
  void close(CoterieException cause) {
    if (failure == null) {
      failure = cause;
      pings.cancel(false);
      List.copyOf(started.values()).forEach(call -> call.fail(cause));
      List.copyOf(waiting).forEach(call -> call.fail(cause));
      context.close();
    }
  }

  private void start(GrpcCall call) {
    Http2Headers headers = new DefaultHttp2Headers().method("POST").scheme("http").authority(endpoint.authority())
        .path("/coterie.v1." + call.method).add("content-type", "application/grpc").add("te", "trailers");
    call.metadata.forEach(headers::add);
    if (!token.isEmpty()) {
      headers.add("authorization", new AsciiString("Bearer " + token, StandardCharsets.UTF_8));
    }

    int id = nextStreamId;
    nextStreamId += 2;
    started.put(id, call);
    http2.encoder().writeHeaders(context, id, headers, 0, false, context.newPromise()).addListener(written -> {
      if (!written.isSuccess()) {
        call.fail(Errors.disconnected("the call was not sent: " + written.cause()));
      }
    });
    call.start(this, id);
  }

  private void reset(GrpcCall call) {
    int id = call.streamId();
    boolean hasClosed = http2.connection().stream(id) == null && http2.connection().streamMayHaveExisted(id);
    if (!hasClosed && failure == null) {
      http2.encoder().writeRstStream(context, id, Http2Error.CANCEL.code(), context.newPromise());
      channel.flush();
    }
  }

  private void ping() {
    if (isSilent) {
      close(Errors.disconnected("the sidecar has not responded for " + PING_INTERVAL_MS + " ms"));
      return;
    }
    isSilent = true;
    http2.encoder().writePing(context, false, 0, context.newPromise());
    channel.flush();
  }

  private void returnWindow(int streamId, int bytes) {
    try {
      if (http2.decoder().flowController().consumeBytes(http2.connection().stream(streamId), bytes)) {
        channel.flush();
      }
    } catch (Http2Exception error) {
      close(Errors.disconnected(error.getMessage()));
    }
  }

  @Override
  public void onSettingsRead(ChannelHandlerContext ignored, Http2Settings settings) throws Http2Exception {
    if (!isReady) {
      isReady = true;
      Http2Stream whole = http2.connection().connectionStream();
      http2.decoder().flowController().incrementWindowSize(whole, CONNECTION_WINDOW_BYTES);
      for (GrpcCall call : List.copyOf(waiting)) {
        if (waiting.remove(call)) {
          start(call);
        }
      }
    }
  }

  @Override
  public void onHeadersRead(ChannelHandlerContext ignored, int streamId, Http2Headers headers, int dependency,
      short weight, boolean isExclusive, int padding, boolean isLast) {
    GrpcCall call = started.get(streamId);
    if (call != null) {
      call.receive(headers, isLast);
    }
  }

  @Override
  public int onDataRead(ChannelHandlerContext ignored, int streamId, ByteBuf data, int padding, boolean isLast) {
    int bytes = data.readableBytes() + padding;
    GrpcCall call = started.get(streamId);
    if (call == null) {
      return bytes;
    }
    call.receive(data);
    call.whenRead(() -> returnWindow(streamId, bytes));
    return 0;
  }

  @Override
  public void onStreamClosed(Http2Stream stream) {
    GrpcCall call = started.get(stream.id());
    if (call != null) {
      call.fail(Errors.disconnected("the sidecar ended the call without a status"));
    }
  }

  /** Sees the socket's events before HTTP/2 does. */
  private final class SocketEvents extends ChannelInboundHandlerAdapter {
    @Override
    public void channelRead(ChannelHandlerContext next, Object data) {
      isSilent = false;
      next.fireChannelRead(data);
    }

    @Override
    public void channelInactive(ChannelHandlerContext next) {
      close(Errors.disconnected("the connection was closed"));
      next.fireChannelInactive();
    }

    @Override
    public void exceptionCaught(ChannelHandlerContext next, Throwable cause) {
      close(Errors.disconnected("the connection broke: " + cause.getMessage()));
    }
  }
}
