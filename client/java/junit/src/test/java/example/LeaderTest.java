package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.coterie.Coterie;
import dev.coterie.junit.CoterieExtension;
import dev.coterie.junit.Sidecar;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(CoterieExtension.class)
@Timeout(60)
class LeaderTest {
  @Test
  void workStopsAndResumesWithTheLead(Sidecar sidecar, Coterie client) throws Exception {
    var started = new LinkedBlockingQueue<Long>();
    var stopped = new LinkedBlockingQueue<Long>();
    client.getGroup("workers").election().lead(term -> { // stands for your code
      started.add(term);
      try {
        return new CompletableFuture<Void>().get();
      } finally {
        stopped.add(term);
      }
    });
    long first = started.take();

    long rival = sidecar.takeLead("workers");
    assertEquals(first, stopped.take());

    sidecar.returnLead("workers");
    assertTrue(first < rival && rival < started.take());
  }
}
