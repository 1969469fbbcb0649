package dev.coterie.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.StringValue;
import dev.coterie.Coterie;
import io.grpc.CallOptions;
import io.grpc.ManagedChannel;
import io.grpc.MethodDescriptor;
import io.grpc.netty.NettyChannelBuilder;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import java.net.InetSocketAddress;
import java.net.URI;
import java.nio.file.Path;
import java.util.List;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;

/** This module depends on the client's jar as an application does, beside old versions of gRPC, Netty and protobuf. */
@ExtendWith(CoterieExtension.class)
@Timeout(180)
class ClientJarTest {
  @Test
  void the_jar_has_no_class_or_resource_outside_its_own_package() throws Exception {
    Path path = Path.of(Coterie.class.getProtectionDomain().getCodeSource().getLocation().toURI());
    String own = "dev/coterie/.*|META-INF/(MANIFEST.MF|maven/dev.coterie/.*|(LICENSE|NOTICE)[^/]*)";

    try (var jar = new JarFile(path.toFile())) {
      Stream<String> files = jar.stream().filter(entry -> !entry.isDirectory()).map(JarEntry::getName);
      assertEquals(List.of(), files.filter(file -> !file.matches(own)).toList());
    }
  }

  @Test
  void the_client_works_beside_the_grpc_of_the_application(Sidecar sidecar, Coterie client) throws Exception {
    assertTrue(jarOf(StringValue.class).contains("protobuf-java-3."));
    assertTrue(jarOf(io.netty.handler.codec.http2.Http2Stream.class).contains("netty-codec-http2-4.1."));

    // The request and the response both have the group's name as their first field.
    var marshaller = ProtoUtils.marshaller(StringValue.getDefaultInstance());
    var create = MethodDescriptor.newBuilder(marshaller, marshaller)
        .setType(MethodDescriptor.MethodType.UNARY).setFullMethodName("coterie.v1.Groups/Create").build();
    URI endpoint = URI.create(sidecar.endpoint());
    var address = new InetSocketAddress(endpoint.getHost(), endpoint.getPort());
    ManagedChannel channel = NettyChannelBuilder.forAddress(address).usePlaintext().build();
    try {
      ClientCalls.blockingUnaryCall(channel, create, CallOptions.DEFAULT, StringValue.of("workers"));

      assertEquals("workers", client.getGroup("workers").get().get().name());
    } finally {
      channel.shutdownNow();
    }
  }

  private static String jarOf(Class<?> type) {
    return type.getProtectionDomain().getCodeSource().getLocation().getPath();
  }
}
