package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.opentelemetry.context.Context;
import io.opentelemetry.sdk.testing.junit5.OpenTelemetryExtension;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class TracerTest extends SidecarFixture {
  @RegisterExtension
  static final OpenTelemetryExtension TELEMETRY = OpenTelemetryExtension.create();

  @Test
  void only_calls_within_a_span_become_its_children_each_with_its_outcome() throws Exception {
    var parent = TELEMETRY.getOpenTelemetry().getTracer("test").spanBuilder("request").startSpan();
    var tracer = new OpenTelemetryTracer(TELEMETRY.getOpenTelemetry());

    try (Coterie traced = Coterie.builder().endpoint(sidecar.endpoint()).timeout(PATIENCE).tracer(tracer).connect()) {
      DistributedMap<String> map = traced.getMap(name);
      map.get("outside").get();
      Context.root().with(parent).wrap(() -> {
        map.put("key", "value").get();
        return assertFails("entry_unknown", map.touch("missing"));
      }).call();
    }

    String parentId = parent.getSpanContext().getSpanId();
    var recorded = TELEMETRY.getSpans().stream()
        .map(span -> List.of(span.getParentSpanId(), span.getName(), span.getStatus().getDescription()));
    assertEquals(
        List.of(
            List.of(parentId, "coterie.v1.Maps/Put", ""),
            List.of(parentId, "coterie.v1.Maps/Touch", "entry_unknown")),
        recorded.toList());
  }
}
