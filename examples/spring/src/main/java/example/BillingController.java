package example;

import dev.coterie.TaskProducer;
import java.time.Duration;
import java.util.concurrent.TimeoutException;
import org.springframework.context.annotation.Profile;
import org.springframework.http.HttpStatus;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

/** Takes orders. A caller that gets no answer sends the same order again. */
@RestController
@Profile("!no-database")
class BillingController {
  private final LockRegistry<?> locks;
  private final BillingRepository repository;
  private final TaskProducer<Order, Void> invoices;

  BillingController(LockRegistry<?> locks, BillingRepository repository, TaskProducer<Order, Void> invoices) {
    this.locks = locks;
    this.repository = repository;
    this.invoices = invoices;
  }

  @PostMapping("/accounts/{account}/orders")
  @ResponseStatus(HttpStatus.ACCEPTED)
  void order(@PathVariable String account, @RequestBody Order order) throws InterruptedException, TimeoutException {
    locks.executeLocked("account-" + account, Duration.ofSeconds(30), () -> repository.addOrder(account, order));
    invoices.enqueue(order).join();
  }

  @GetMapping("/report")
  BillingRepository.Report report() {
    return repository.report();
  }

  @ExceptionHandler(TimeoutException.class)
  @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
  String busy() {
    return "the account is busy; send the order again";
  }
}
