package dev.coterie.spring;

import dev.coterie.Coterie;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.PriorityOrdered;

/**
 * Closes each client bean, also the application's own, after the other beans, so that an executor's last tasks keep
 * their locks. Spring destroys beans in the reverse order of their creation, and creates post-processors first.
 */
final class ClientCloser implements BeanPostProcessor, PriorityOrdered, DisposableBean {
  /** The destroy method of a bean that Spring does not close. */
  private static final String NONE = "";

  private final ConfigurableListableBeanFactory beans;
  private final List<Coterie> clients = new CopyOnWriteArrayList<>();

  ClientCloser(ConfigurableListableBeanFactory beans) {
    this.beans = beans;
  }

  @Override
  public Object postProcessBeforeInitialization(Object bean, String name) {
    if (bean instanceof Coterie client && beans.containsBeanDefinition(name)) {
      BeanDefinition definition = beans.getMergedBeanDefinition(name);
      if (definition.isSingleton() && !NONE.equals(definition.getDestroyMethodName())) {
        definition.setDestroyMethodName(NONE);
        clients.add(client);
      }
    }
    return bean;
  }

  @Override
  public int getOrder() {
    return LOWEST_PRECEDENCE;
  }

  @Override
  public void destroy() {
    clients.forEach(Coterie::close);
  }
}
