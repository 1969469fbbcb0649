package example;

import org.springframework.stereotype.Component;

/** Plays a remote service, whose calls an interrupt ends. */
@Component
class Bank {
  void checkFunds(long cents) throws InterruptedException {
    Thread.sleep(100);
  }
}
