package example;

import static org.awaitility.Awaitility.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.mockito.Mockito.doAnswer;

import dev.coterie.junit.Sidecar;
import example.BillingRepository.Report;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.stream.IntStream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.web.server.LocalServerPort;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.bean.override.mockito.MockitoBean;
import org.springframework.test.web.servlet.client.RestTestClient;

/** It needs a database of its own, which `pg_virtualenv -t mvn verify` provides. */
@SpringBootTest(webEnvironment = SpringBootTest.WebEnvironment.RANDOM_PORT, properties = {
    "spring.datasource.url=jdbc:postgresql://${PGHOST}:${PGPORT}/${PGDATABASE}",
    "spring.datasource.username=${PGUSER}", "spring.datasource.password=${PGPASSWORD}",
    "server.address=127.0.0.1", "booking.interval-ms=50", "coterie.timeout=60s"})
@Timeout(120)
class BillingTest {
  private static final Sidecar SIDECAR = Sidecar.start();

  @DynamicPropertySource
  static void useSidecar(DynamicPropertyRegistry properties) {
    properties.add("coterie.endpoint", SIDECAR::endpoint);
  }

  @MockitoBean Bank bank;
  private RestTestClient http;

  @BeforeEach
  void reset(@Autowired JdbcClient database, @LocalServerPort int port) {
    database.sql("UPDATE ledger SET debit = 0, credit = 0; DELETE FROM accounts; DELETE FROM orders").update();
    database.sql("DELETE FROM invoices").update();
    http = RestTestClient.bindToServer().baseUrl("http://127.0.0.1:" + port).build();
  }

  @Test
  void concurrent_and_repeated_orders_are_each_booked_once() {
    var requests = IntStream.range(0, 40).mapToObj(request -> new Order("o-" + request % 20, 5))
        .map(order -> CompletableFuture.runAsync(() -> post(order), task -> new Thread(task).start())).toList();
    requests.forEach(CompletableFuture::join);

    awaitReport(new Report(Map.of("ada", 100L), 20, 100, 100));
  }

  @Test
  void a_booking_that_loses_the_lead_is_rolled_back_and_repeated() throws Exception {
    var debited = new CountDownLatch(1);
    doAnswer(call -> {
      debited.countDown();
      new CountDownLatch(1).await();
      return null;
    }).doNothing().when(bank).checkFunds(7);
    post(new Order("interrupted", 7));
    debited.await();

    SIDECAR.takeLead("billing");
    SIDECAR.returnLead("billing");
    awaitReport(new Report(Map.of("ada", 7L), 1, 7, 7));
  }

  @Test
  void a_ready_replica_rejects_an_order_without_an_id() {
    http.get().uri("/healthz").exchange().expectStatus().isOk();
    http.post().uri("/accounts/ada/orders").body(Map.of("cents", 5)).exchange().expectStatus().isBadRequest();
  }

  private void post(Order order) {
    http.post().uri("/accounts/ada/orders").body(order).exchange().expectStatus().isAccepted();
  }

  private void awaitReport(Report expected) {
    await().atMost(Duration.ofSeconds(90)).untilAsserted(() ->
        assertEquals(expected, http.get().uri("/report").exchange().returnResult(Report.class).getResponseBody()));
  }
}
