package example;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.scheduling.annotation.EnableScheduling;

/** An application whose replicas share one scheduled job. */
@SpringBootApplication
@EnableScheduling
public class BillingApplication {
  /** Runs until the process is told to stop. */
  public static void main(String[] arguments) {
    SpringApplication.run(BillingApplication.class, arguments);
  }
}
