package dev.coterie.spring;

import dev.coterie.Coterie;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;

/**
 * Closes the client after the application's beans, so that an executor's last tasks keep their locks. Spring destroys
 * beans in the reverse order of their creation, and creates a factory's post-processors first.
 */
final class ClientCloser implements BeanFactoryPostProcessor, DisposableBean {
  private volatile Coterie client;

  Coterie closeLast(Coterie connected) {
    client = connected;
    return connected;
  }

  @Override
  public void postProcessBeanFactory(ConfigurableListableBeanFactory factory) {}

  @Override
  public void destroy() {
    if (client != null) {
      client.close();
    }
  }
}
