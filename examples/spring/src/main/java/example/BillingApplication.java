package example;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.scheduling.annotation.EnableScheduling;

/** A billing service whose replicas share locks, a task queue and a scheduled job. */
@SpringBootApplication
@EnableScheduling
public class BillingApplication {
  /** Runs until the process is told to stop. */
  public static void main(String[] arguments) {
    SpringApplication.run(BillingApplication.class, arguments);
  }
}
