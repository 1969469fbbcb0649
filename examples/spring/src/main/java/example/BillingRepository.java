package example;

import java.util.Map;
import java.util.TreeMap;
import org.springframework.context.annotation.Profile;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Repository;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;

/** The tables of schema.sql. */
@Repository
@Profile("!no-database")
class BillingRepository {
  private final JdbcClient database;

  record Report(Map<String, Long> totals, long invoices, long debit, long credit) {}

  BillingRepository(JdbcClient database) {
    this.database = database;
  }

  /** The caller holds the account's lock, so the total does not change between the read and the commit. */
  @Transactional
  void addOrder(String account, Order order) {
    long total = database.sql("SELECT total FROM accounts WHERE name = ?")
        .param(account).query(Long.class).optional().orElse(0L);

    int added = database.sql("INSERT INTO orders VALUES (?, ?, ?) ON CONFLICT DO NOTHING")
        .params(order.id(), account, order.cents()).update();
    if (added == 1) {
      database.sql("INSERT INTO accounts VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET total = excluded.total")
          .params(account, Math.addExact(total, order.cents())).update();
    }
  }

  /** A task can run twice, so a second call adds nothing. */
  void addInvoice(Order order) {
    database.sql("INSERT INTO invoices SELECT id, cents FROM orders WHERE id = ? ON CONFLICT DO NOTHING")
        .param(order.id()).update();
  }

  /** Fails if a later leader has booked. The row's lock keeps every other leader out until the commit. */
  void fenceLedger(long term) {
    int raised = database.sql("UPDATE ledger SET term = :term::numeric WHERE term <= :term::numeric")
        .param("term", Long.toUnsignedString(term)).update();
    if (raised == 0) {
      throw new IllegalStateException("the ledger has seen a later term than " + Long.toUnsignedString(term));
    }
  }

  /** Returns the sum of the invoices that were not booked. */
  long markInvoicesBooked() {
    return database.sql("""
        WITH marked AS (UPDATE invoices SET booked = true WHERE NOT booked RETURNING cents)
        SELECT coalesce(sum(cents), 0) FROM marked""").query(Long.class).single();
  }

  void debit(long cents) {
    database.sql("UPDATE ledger SET debit = debit + ?").param(cents).update();
  }

  void credit(long cents) {
    database.sql("UPDATE ledger SET credit = credit + ?").param(cents).update();
  }

  @Transactional(readOnly = true, isolation = Isolation.REPEATABLE_READ)
  Report report() {
    Map<String, Long> totals = new TreeMap<>();
    database.sql("SELECT name, total FROM accounts").query(row -> {
      totals.put(row.getString("name"), row.getLong("total"));
    });

    long invoices = database.sql("SELECT count(*) FROM invoices").query(Long.class).single();
    return database.sql("SELECT debit, credit FROM ledger")
        .query((row, number) -> new Report(totals, invoices, row.getLong("debit"), row.getLong("credit"))).single();
  }
}
