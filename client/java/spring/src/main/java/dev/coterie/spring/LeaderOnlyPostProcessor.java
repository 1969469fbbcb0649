package dev.coterie.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Optional;
import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInterceptor;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.framework.autoproxy.AbstractBeanFactoryAwareAdvisingPostProcessor;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.StaticMethodMatcherPointcut;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.annotation.Schedules;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Puts a proxy around each bean that has leader-only methods. */
@SuppressWarnings("serial")
final class LeaderOnlyPostProcessor extends AbstractBeanFactoryAwareAdvisingPostProcessor
    implements SmartInitializingSingleton {
  private static final Log LOG = LogFactory.getLog(LeaderOnlyPostProcessor.class);

  /** It is empty with {@code coterie.enabled=false}. */
  private final Supplier<Optional<ReplicaElection>> election;
  private final boolean allScheduled;
  private volatile boolean hasFoundMethods;

  LeaderOnlyPostProcessor(Supplier<Optional<ReplicaElection>> election, boolean allScheduled) {
    this.election = election;
    this.allScheduled = allScheduled;

    var pointcut = new StaticMethodMatcherPointcut() {
      @Override
      public boolean matches(Method method, Class<?> type) {
        return isLeaderOnly(AopUtils.getMostSpecificMethod(method, type));
      }
    };
    advisor = new DefaultPointcutAdvisor(pointcut, (MethodInterceptor) call -> {
      Class<?> type = ClassUtils.getUserClass(call.getThis());
      Method method = AopUtils.getMostSpecificMethod(call.getMethod(), type);
      Optional<ReplicaElection> enabled = election.get();
      if (enabled.isPresent()) {
        enabled.get().runIfLeader(ClassUtils.getQualifiedMethodName(method, type), isScheduled(method), call::proceed);
      }
      return null;
    });
    setProxyTargetClass(true);

    // The term must cover a transaction's commit, and the thread of an Async method. So this advice goes outside the
    // existing ones, and the processor of Async, which runs last, puts its own outside this one.
    setBeforeExistingAdvisors(true);
    setOrder(LOWEST_PRECEDENCE - 1);
  }

  @Override
  protected boolean isEligible(Class<?> type) {
    if (!super.isEligible(type)) {
      return false;
    }
    ReflectionUtils.doWithMethods(ClassUtils.getUserClass(type), LeaderOnlyPostProcessor::check, this::isLeaderOnly);
    hasFoundMethods = true;
    return true;
  }

  @Override
  public void afterSingletonsInstantiated() {
    if (hasFoundMethods) {
      election.get().ifPresentOrElse(ReplicaElection::require,
          () -> LOG.warn("leader-only methods are skipped, because coterie.enabled is false"));
    }
  }

  private boolean isLeaderOnly(Method method) {
    return AnnotatedElementUtils.hasAnnotation(method, LeaderOnly.class) || allScheduled && isScheduled(method);
  }

  private static boolean isScheduled(Method method) {
    return AnnotatedElementUtils.hasAnnotation(method, Scheduled.class)
        || AnnotatedElementUtils.hasAnnotation(method, Schedules.class);
  }

  /** Rejects a method that would otherwise run outside the term without notice. */
  private static void check(Method method) {
    String subject = ClassUtils.getQualifiedMethodName(method) + " cannot run only on the leader: ";
    int obstacles = method.getModifiers() & (Modifier.PRIVATE | Modifier.STATIC | Modifier.FINAL);
    if (obstacles != 0) {
      throw new IllegalStateException(
          subject + "a proxy cannot intercept it; remove `" + Modifier.toString(obstacles) + "`");
    }
    if (method.getReturnType() != void.class) {
      throw new IllegalStateException(subject + "it has a result; finish the work in the method, and return void");
    }
  }
}
