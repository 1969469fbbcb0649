package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.common.collect.testing.ConcurrentMapTestSuiteBuilder;
import com.google.common.collect.testing.TestStringMapGenerator;
import com.google.common.collect.testing.features.CollectionFeature;
import com.google.common.collect.testing.features.CollectionSize;
import com.google.common.collect.testing.features.MapFeature;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import junit.framework.TestCase;
import junit.framework.TestSuite;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

/** Runs Guava's suite for a {@code ConcurrentMap} without nulls on the map view. No test is suppressed. */
class GuavaMapTest extends SidecarFixture {
  private static final int TESTS = 983;
  private static final AtomicInteger PASSED = new AtomicInteger();

  @TestFactory
  Stream<DynamicTest> the_view_is_a_concurrent_map() {
    TestSuite suite = ConcurrentMapTestSuiteBuilder.using(new Generator())
        .named("asMap")
        .withFeatures(MapFeature.GENERAL_PURPOSE, CollectionSize.ANY,
            CollectionFeature.SUPPORTS_ITERATOR_REMOVE, CollectionFeature.KNOWN_ORDER)
        .createTestSuite();

    return cases(suite).map(test -> DynamicTest.dynamicTest(test.getName(), () -> {
      test.runBare();
      PASSED.incrementAndGet();
    }));
  }

  @AfterAll
  static void checkCount() {
    assertEquals(TESTS, PASSED.get());
  }

  private static Stream<TestCase> cases(junit.framework.Test test) {
    return test instanceof TestSuite suite
        ? Collections.list(suite.tests()).stream().flatMap(GuavaMapTest::cases)
        : Stream.of((TestCase) test);
  }

  private final class Generator extends TestStringMapGenerator {
    private int created;

    @Override
    protected Map<String, String> create(Map.Entry<String, String>[] entries) {
      Map<String, String> map = client.getMap("guava-" + created++).asMap();
      for (Map.Entry<String, String> entry : entries) {
        map.put(entry.getKey(), entry.getValue());
      }
      return map;
    }

    @Override
    public Iterable<Map.Entry<String, String>> order(List<Map.Entry<String, String>> inserted) {
      return inserted.stream().sorted(Map.Entry.comparingByKey()).toList();
    }
  }
}
