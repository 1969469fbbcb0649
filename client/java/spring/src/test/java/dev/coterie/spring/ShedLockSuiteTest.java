package dev.coterie.spring;

import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.coterie.junit.Sidecar;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.test.support.AbstractExtensibleLockProviderIntegrationTest;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Timeout;

/** The suite that ShedLock runs on its own providers. */
@Timeout(300)
class ShedLockSuiteTest extends AbstractExtensibleLockProviderIntegrationTest {
  private static final Sidecar SIDECAR = Sidecar.start();
  private static final CoterieLockProvider PROVIDER = new CoterieLockProvider(SIDECAR.client(), "");
  private static final CoterieLockProvider RIVAL = new CoterieLockProvider(SIDECAR.client(), "");

  @Override
  protected ExtensibleLockProvider getLockProvider() {
    return PROVIDER;
  }

  @Override
  protected void assertUnlocked(String name) {
    RIVAL.lock(lockConfig(name)).orElseThrow().unlock();
  }

  @Override
  protected void assertLocked(String name) {
    assertTrue(RIVAL.lock(lockConfig(name)).isEmpty());
  }

  @AfterAll
  static void stop() {
    SIDECAR.close();
  }
}
