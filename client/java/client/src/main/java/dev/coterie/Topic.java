package dev.coterie;

import com.google.protobuf.ByteString;

/** A queue or a connection name of a group, with the codecs of its values and replies. */
record Topic<T, R>(DistributedGroup group, String name, Codec<T> values, Codec<R> replies) {
  Topic {
    Arguments.text("name", name);
    Arguments.required("values", values);
    Arguments.required("replies", replies);
  }

  Caller caller() {
    return group.caller;
  }

  String groupName() {
    return group.name();
  }

  String partitionGroup() {
    return group.partitionGroup;
  }

  R decodeReply(boolean isPresent, ByteString reply) {
    return isPresent ? Values.decode("reply", replies, reply) : null;
  }
}
