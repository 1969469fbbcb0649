package example;

import dev.coterie.spring.LeaderOnly;
import dev.coterie.spring.LeaderTerm;
import org.springframework.context.annotation.Profile;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Transactional;

/** Books the new invoices in the ledger. If the lead ends halfway, the next leader books them. */
@Component
@Profile("!no-database")
class BookingJob {
  private final BillingRepository repository;
  private final Bank bank;

  BookingJob(BillingRepository repository, Bank bank) {
    this.repository = repository;
    this.bank = bank;
  }

  @Scheduled(fixedDelayString = "${booking.interval-ms:1000}")
  @LeaderOnly
  @Transactional
  void book() throws InterruptedException {
    repository.fenceLedger(LeaderTerm.current()); // The term is a fencing token.
    long cents = repository.markInvoicesBooked();
    if (cents > 0) {
      repository.debit(cents);
      bank.checkFunds(cents);
      repository.credit(cents);
    }
  }
}
