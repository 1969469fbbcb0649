package dev.coterie.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.coterie.Coterie;
import dev.coterie.Tracer;
import io.micrometer.core.instrument.MeterRegistry;
import java.util.OptionalLong;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

class MetersTest extends SpringTestBase {
  record Dashboard(LeaderStatus status, MeterRegistry meters) {
    double gauge(String name) {
      return meters.get(name).tag("group", GROUP).gauge().value();
    }
  }

  @Test
  void the_status_and_the_meters_follow_the_lead() {
    Dashboard dashboard = start(Dashboard.class).getBean(Dashboard.class);
    assertEquals(OptionalLong.of(group().term()), dashboard.status.term());
    assertEquals(1, dashboard.gauge("coterie.leader.active"));

    sidecar.takeLead(GROUP);
    until(() -> !dashboard.status.isLeader());
    assertEquals(0, dashboard.gauge("coterie.leader.active"));

    sidecar.returnLead(GROUP);
    until(dashboard.status::isLeader);
    assertEquals(2, dashboard.meters.get("coterie.leader.terms").functionCounter().count());
    assertEquals(0, dashboard.gauge("coterie.leader.failing"));
    until(() -> dashboard.gauge("coterie.leader.suspended") == 0);
  }

  static class GroupTracer implements Tracer {
    final BlockingQueue<String> codes = new LinkedBlockingQueue<>();

    @Override
    public Span start(String method) {
      return method.contains("Groups") ? new Span("", codes::add) : null;
    }
  }

  @Test
  void calls_are_timed_by_their_outcome_and_still_traced() throws Exception {
    var application = start(GroupTracer.class);
    Coterie client = application.getBean(Coterie.class);
    client.getMap("stock").put("pears", "3").get();
    client.getGroup(GROUP).get();
    assertEquals("group_unknown", next(application.getBean(GroupTracer.class).codes), "the meters join no group");

    MeterRegistry meters = application.getBean(MeterRegistry.class);
    assertEquals(1, meters.timer("coterie.client.calls", "method", "coterie.v1.Maps/Put", "code", "ok").count());
    assertEquals(1, meters.get("coterie.client.calls").tag("code", "group_unknown").timer().count());
  }
}
