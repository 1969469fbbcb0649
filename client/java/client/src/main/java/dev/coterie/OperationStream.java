package dev.coterie;

import com.google.protobuf.CodedInputStream;
import com.google.protobuf.CodedOutputStream;
import com.google.protobuf.WireFormat;
import dev.coterie.internal.Wire;
import java.io.IOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** One call of Operations.Stream. When it breaks, all its operations fail, and their next attempts open another. */
final class OperationStream extends GrpcCall {
  /** Just below the 4 MiB in flight at which a sidecar stops reading a stream. */
  private static final int WINDOW_BYTES = 4_000 << 10;

  /** The leases that end with this stream. */
  final Set<Lease> leases = new HashSet<>();
  private final IoLoop loop;
  private final Set<Operation<?>> queued = new LinkedHashSet<>();
  /** Until the result arrives, even if the caller has given up. */
  private final Map<Long, Operation<?>> sent = new HashMap<>();
  private long queuedCost;
  private long sentCost;
  private long lastId;
  private boolean isFlushDue;

  OperationStream(IoLoop loop) {
    super("Operations/Stream", null);
    this.loop = loop;
    ended.whenComplete((ignored, error) -> onEnded(error));
  }

  boolean hasRoomFor(Operation<?> operation) {
    return queuedCost + sentCost + operation.cost() <= WINDOW_BYTES;
  }

  void enqueue(Operation<?> operation) {
    operation.stream = this;
    queued.add(operation);
    queuedCost += operation.cost();
    flushSoon();
  }

  /** Withdraws an operation whose caller has given up. */
  void abandon(Operation<?> operation, boolean isCancellable) {
    if (queued.remove(operation)) {
      queuedCost -= operation.cost();
      flushSoon();
    } else if (isCancellable && sent.containsKey(operation.id) && !ended.isDone()) {
      var cancel = Wire.Operation.newBuilder().setId(operation.id).setCancel(Wire.Cancel.getDefaultInstance());
      send(Wire.OperationBatch.newBuilder().addOperations(cancel).build().toByteArray());
    }
  }

  @Override
  void onStarted() {
    flushSoon();
  }

  /** The calls that already wait for the I/O thread come first, and so share the batch. */
  private void flushSoon() {
    if (!isFlushDue && isStarted() && !queued.isEmpty()) {
      isFlushDue = true;
      loop.execute(this::flush);
    }
  }

  private void flush() {
    isFlushDue = false;
    List<Operation<?>> batch = new ArrayList<>();
    long now = System.nanoTime();
    int size = 0;
    for (var waiting = queued.iterator(); waiting.hasNext();) {
      Operation<?> operation = waiting.next();
      if (sentCost + operation.cost() > WINDOW_BYTES) {
        break;
      }
      waiting.remove();
      queuedCost -= operation.cost();
      sentCost += operation.cost();
      size += operation.seal(++lastId, now);
      sent.put(operation.id, operation);
      batch.add(operation);
    }

    if (size > 0) {
      send(encode(batch, size));
    }
  }

  private static byte[] encode(List<Operation<?>> batch, int size) {
    byte[] encoded = new byte[size];
    var output = CodedOutputStream.newInstance(encoded);
    try {
      for (Operation<?> operation : batch) {
        operation.writeTo(output);
      }
    } catch (IOException error) {
      throw new AssertionError("the array has the size of the batch", error);
    }
    return encoded;
  }

  @Override
  void onMessage(byte[] batch) throws IOException {
    var input = CodedInputStream.newInstance(batch);
    for (int tag = input.readTag(); tag != 0; tag = input.readTag()) {
      if (WireFormat.getTagFieldNumber(tag) == Wire.ResultBatch.RESULTS_FIELD_NUMBER) {
        int outer = input.pushLimit(input.readRawVarint32());
        readResult(input, batch);
        input.popLimit(outer);
      } else {
        input.skipField(tag);
      }
    }
    flushSoon();
  }

  private void readResult(CodedInputStream input, byte[] batch) throws IOException {
    long id = 0;
    int response = 0;
    int offset = 0;
    int length = 0;
    for (int tag = input.readTag(); tag != 0; tag = input.readTag()) {
      int field = WireFormat.getTagFieldNumber(tag);
      if (field == Wire.Result.ID_FIELD_NUMBER) {
        id = input.readUInt64();
      } else if (field >= Wire.Result.FAILURE_FIELD_NUMBER && response == 0) {
        response = field;
        length = input.readRawVarint32();
        offset = input.getTotalBytesRead();
        input.skipRawBytes(length);
      } else {
        input.skipField(tag);
      }
    }

    Operation<?> operation = sent.get(id);
    if (operation != null) {
      operation.finish(response, batch, offset, length);
      sent.remove(id);
      sentCost -= operation.cost();
    }
  }

  private void onEnded(Throwable error) {
    // Only the rejection of a whole stream says that its operations were not applied.
    boolean isRejected = !isAccepted() && !(isStarted() && Errors.isClosed(error));
    CoterieException cause = error instanceof CoterieException known
        ? isRejected ? known : Errors.disconnected(known.detail())
        : Errors.disconnected("the stream of operations ended");
    List.copyOf(leases).forEach(lease -> lease.lose("the lock ended with its connection: " + cause.detail()));

    List<Operation<?>> operations = new ArrayList<>(sent.values());
    operations.addAll(queued);
    sent.clear();
    queued.clear();
    operations.forEach(operation -> operation.call.retryOrFail(cause));
  }
}
