package dev.coterie.spring;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.integration.leader.Candidate;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.event.LeaderEventPublisher;

/** One term of one of Spring Integration's candidates. */
final class CandidateContext implements Context {
  private static final Log LOG = LogFactory.getLog(CandidateContext.class);
  /** Keeps replicas whose candidates all fail from electing each other without a pause. */
  private static final long FAILED_PAUSE_MS = 1_000;

  private final Candidate candidate;
  private final LeaderEventPublisher publisher;
  private final LeaderTerm term;
  private final LeaderFailures failures;

  CandidateContext(Candidate candidate, LeaderEventPublisher publisher, LeaderTerm term, LeaderFailures failures) {
    this.candidate = candidate;
    this.publisher = publisher;
    this.term = term;
    this.failures = failures;
  }

  /** Grants the role, waits for the term's end, and revokes it. {@code onGranted} may block until it is interrupted. */
  void lead() {
    if (!call("onGranted", () -> candidate.onGranted(this))) {
      CompletableFuture.delayedExecutor(FAILED_PAUSE_MS, TimeUnit.MILLISECONDS).execute(this::yield);
    } else if (!term.ended().isDone()) {
      call("OnGrantedEvent", () -> publisher.publishOnGranted(candidate, this, getRole()));
    }

    term.ended().join();
    Thread.interrupted(); // the revocation must be able to wait for what it stops

    call("onRevoked", () -> candidate.onRevoked(this));
    call("OnRevokedEvent", () -> publisher.publishOnRevoked(candidate, this, getRole()));
  }

  @Override
  public boolean isLeader() {
    return term.isValid();
  }

  @Override
  public void yield() {
    if (!term.ended().isDone()) {
      term.stepDown("the candidate yields");
    }
  }

  @Override
  public String getRole() {
    return candidate.getRole();
  }

  @Override
  public String toString() {
    return "CandidateContext{role=" + getRole() + ", isLeader=" + isLeader() + "}";
  }

  /** Returns whether the application's code returned normally. */
  private boolean call(String callback, LeaderTerm.Work<InterruptedException> work) {
    String name = callback + " of " + getRole();
    try {
      failures.run(name, work, () -> false);
      return true;
    } catch (InterruptedException termEnded) {
      return false;
    } catch (Throwable error) {
      LOG.warn("leader callback failed callback=" + callback + " role=" + LogText.quoted(getRole()), error);
      if (term.isValid()) {
        failures.markFailing(name, error); // It gets no second call in this term.
      }
      return false;
    }
  }
}
