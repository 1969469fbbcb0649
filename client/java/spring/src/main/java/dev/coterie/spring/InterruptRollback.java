package dev.coterie.spring;

import dev.coterie.Cancellation;
import java.lang.reflect.Method;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.Advised;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;
import org.springframework.transaction.interceptor.DelegatingTransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttributeSource;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Rolls back a transactional method that throws after Coterie has interrupted its thread. Spring would commit after a
 * checked exception. The exception's type does not matter, because a cancellation also surfaces as the
 * {@code IOException} of a closed channel or the {@code SQLException} of a cancelled query.
 */
final class InterruptRollback implements BeanPostProcessor, PriorityOrdered {
  /** Fails the commit of the transaction that the caller of an interrupted method has begun, if there is one. */
  static void forbidCommit(Throwable interruption) {
    if (TransactionSynchronizationManager.isActualTransactionActive()
        && TransactionSynchronizationManager.isSynchronizationActive()) {
      TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
        @Override
        public void beforeCommit(boolean isReadOnly) {
          // Spring rolls back after any exception here but a TransactionException.
          throw new IllegalStateException(
              "the transaction is rolled back, because the lead ended during a @LeaderOnly method", interruption);
        }
      });
    }
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    addRule(bean);
    if (bean instanceof Advised proxy) { // The proxy of a factory bean has an interceptor that is no bean.
      for (Advisor advisor : proxy.getAdvisors()) {
        addRule(advisor.getAdvice());
      }
    }
    return bean;
  }

  /** Spring creates its interceptor along with the post-processors that have no priority. */
  @Override
  public int getOrder() {
    return LOWEST_PRECEDENCE;
  }

  private static void addRule(Object advice) {
    if (advice instanceof TransactionAspectSupport interceptor) {
      TransactionAttributeSource declared = interceptor.getTransactionAttributeSource();
      if (declared != null && !(declared instanceof AttributeSource)) {
        interceptor.setTransactionAttributeSource(new AttributeSource(declared));
      }
    }
  }

  private record AttributeSource(TransactionAttributeSource declared) implements TransactionAttributeSource {
    @Override
    public boolean isCandidateClass(Class<?> type) {
      return declared.isCandidateClass(type);
    }

    @Override
    public TransactionAttribute getTransactionAttribute(Method method, Class<?> type) {
      TransactionAttribute attribute = declared.getTransactionAttribute(method, type);
      return attribute == null ? null : new DelegatingTransactionAttribute(attribute) {
        @Override
        public boolean rollbackOn(Throwable error) {
          return Cancellation.isCurrentCancelled() || super.rollbackOn(error);
        }
      };
    }
  }
}
