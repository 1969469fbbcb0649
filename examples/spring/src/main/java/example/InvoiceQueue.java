package example;

import dev.coterie.Coterie;
import dev.coterie.DistributedGroup;
import dev.coterie.TaskProducer;
import dev.coterie.Worker;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Profile;

/** Every replica sends tasks to the queue, and works on them. */
@Configuration(proxyBeanMethods = false)
@Profile("!no-database")
class InvoiceQueue {
  private final DistributedGroup group;

  InvoiceQueue(Coterie client) {
    group = client.getGroup("billing");
    group.create().join();
  }

  @Bean
  TaskProducer<Order, Void> invoices() {
    return group.tasks().producer("invoices", Order.class, Void.class);
  }

  @Bean
  Worker invoiceWorker(BillingRepository repository) {
    return group.tasks().worker().handle("invoices", Order.class, Void.class, job -> {
      repository.addInvoice(job.value());
      return null;
    }).start();
  }
}
