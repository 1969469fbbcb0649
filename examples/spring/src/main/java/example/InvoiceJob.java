package example;

import dev.coterie.spring.LeaderOnly;
import dev.coterie.spring.LeaderTerm;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.context.annotation.Profile;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** A long job that must not run in two pods at once. It only logs, which shows a failover without a database. */
@Component
@Profile("no-database")
class InvoiceJob {
  private static final Logger LOG = LoggerFactory.getLogger(InvoiceJob.class);
  private static final int INVOICES = 600;

  @Scheduled(fixedDelay = 100)
  @LeaderOnly
  void sendInvoices() throws InterruptedException {
    long term = LeaderTerm.current(); // the fencing token
    try {
      for (int invoice = 1; invoice <= INVOICES; invoice++) {
        send(invoice, term);
      }
    } catch (InterruptedException leadEnded) {
      saveProgress(term);
    }
    LOG.info("returned in term {}", term);
  }

  private void send(int invoice, long term) throws InterruptedException {
    LOG.info("sending invoice {} in term {}", invoice, term);
    Thread.sleep(100); // plays a mail server
  }

  private void saveProgress(long term) throws InterruptedException {
    for (int percent = 0; percent < 100; percent++) {
      LOG.info("saved {}% in term {}", percent, term);
      Thread.sleep(25); // plays a slow database
    }
  }
}
