package dev.coterie;

import com.google.protobuf.CodedOutputStream;
import com.google.protobuf.WireFormat;
import dev.coterie.internal.Wire;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.UUID;

/**
 * One attempt of a call on an {@link OperationStream}. The envelope is encoded here, because the generated code visits
 * each of its sixty alternatives for every operation.
 */
final class Operation<R> {
  /** With it, a stream's window holds at most 1,000 operations. A sidecar stops reading at 1,024. */
  private static final int COST_MIN = 4 << 10;
  /** A tag, a length and 16 bytes. */
  private static final int UUID_FIELD_BYTES = 18;

  final Call<R> call;
  OperationStream stream;
  /** 0 until the operation is sent. */
  long id;
  private long timeoutMs;
  private int size;

  Operation(Call<R> call) {
    this.call = call;
  }

  int cost() {
    return Math.max(call.request.getSerializedSize(), COST_MIN);
  }

  /** Fixes the envelope, and returns the operation's size in a batch. */
  int seal(long assignedId, long nowNanos) {
    id = assignedId;
    timeoutMs = call.sidecarTimeoutMs(nowNanos);
    size = CodedOutputStream.computeUInt64Size(Wire.Operation.ID_FIELD_NUMBER, id)
        + CodedOutputStream.computeUInt64Size(Wire.Operation.TIMEOUT_MS_FIELD_NUMBER, timeoutMs)
        + (call.writeId == null ? 0 : 2 * UUID_FIELD_BYTES)
        + CodedOutputStream.computeStringSize(Wire.Operation.TRACEPARENT_FIELD_NUMBER, call.scope.traceparent)
        + CodedOutputStream.computeMessageSize(call.route.field(), call.request);
    return 1 + CodedOutputStream.computeUInt32SizeNoTag(size) + size;
  }

  void writeTo(CodedOutputStream batch) throws IOException {
    batch.writeTag(Wire.OperationBatch.OPERATIONS_FIELD_NUMBER, WireFormat.WIRETYPE_LENGTH_DELIMITED);
    batch.writeUInt32NoTag(size);
    batch.writeUInt64(Wire.Operation.ID_FIELD_NUMBER, id);
    batch.writeUInt64(Wire.Operation.TIMEOUT_MS_FIELD_NUMBER, timeoutMs);
    if (call.writeId != null) {
      batch.writeByteArray(Wire.Operation.CLIENT_ID_FIELD_NUMBER, bytes(call.writeId.client()));
      batch.writeByteArray(Wire.Operation.REQUEST_ID_FIELD_NUMBER, bytes(call.writeId.request()));
    }
    batch.writeString(Wire.Operation.TRACEPARENT_FIELD_NUMBER, call.scope.traceparent);
    batch.writeMessage(call.route.field(), call.request);
  }

  /** Hands the call its result, which is this field of the message Result. */
  void finish(int field, byte[] batch, int offset, int length) throws IOException {
    if (field == call.route.resultField()) {
      call.succeed(call.route.parser().get().parseFrom(batch, offset, length));
    } else if (field == Wire.Result.FAILURE_FIELD_NUMBER) {
      Wire.Failure failure = Wire.Failure.parser().parseFrom(batch, offset, length);
      call.retryOrFail(
          Errors.fromSidecar(failure.getCode(), failure.getMessage(), failure.getRetry(), failure.getNextNumber()));
    } else {
      call.retryOrFail(Errors.permanent("protocol", "the sidecar's response has no result of the expected kind"));
    }
  }

  private static byte[] bytes(UUID id) {
    return ByteBuffer.allocate(16).putLong(id.getMostSignificantBits()).putLong(id.getLeastSignificantBits()).array();
  }
}
