package dev.coterie.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.coterie.Coterie;
import java.io.File;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;

/** Runs an application with the client's jar in JVMs that lack {@code sun.misc.Unsafe}. */
@ExtendWith(CoterieExtension.class)
@Timeout(180)
class RuntimesTest {
  private static final Path JDK = Path.of(System.getProperty("java.home"));
  private static final String MINIMAL_MODULES = "--limit-modules=java.logging";
  private static final int FIRST_VERSION_THAT_DENIES = 23;

  @TempDir
  static Path directory;
  private static String path;

  @BeforeAll
  static void compile() throws Exception {
    Path module = Files.writeString(
        directory.resolve("module-info.java"), "module app { requires dev.coterie; opens app to dev.coterie; }");
    Path main = Files.writeString(directory.resolve("Main.java"), """
        package app;

        import dev.coterie.*;

        public class Main {
          record Order(String item) {}

          public static void main(String[] arguments) throws Exception {
            try (var client = Coterie.builder().endpoint(arguments[0]).timeout(java.time.Duration.ofMinutes(1))
                .connect()) {
              var orders = client.getMap("orders", Codec.json(Order.class));
              client.getGroup("shop").election().lead(term -> orders.put("first", new Order("tea")).get()).get();
              System.out.println(orders.asMap().get("first"));
            }
          }
        }
        """);

    String jar = Path.of(Coterie.class.getProtectionDomain().getCodeSource().getLocation().toURI()).toString();
    String classes = directory.resolve("classes").toString();
    assertEquals(0, ToolProvider.getSystemJavaCompiler()
        .run(null, null, null, "-proc:none", "-p", jar, "-d", classes, module.toString(), main.toString()));
    path = jar + File.pathSeparator + classes;
  }

  @Test
  void a_module_needs_only_the_client_and_logging(Sidecar sidecar) throws Exception {
    assertRuns(java(JDK), MINIMAL_MODULES + ",app", "-p", path, "-m", "app/app.Main", sidecar.endpoint());
  }

  @Test
  void the_newest_jdk_beside_this_one_runs_the_client_without_unsafe(Sidecar sidecar) throws Exception {
    try (Stream<Path> installed = Files.list(JDK.getParent())) {
      Path newest = installed.max(Comparator.comparingInt(RuntimesTest::version)).orElseThrow();
      boolean canDeny = version(newest) >= FIRST_VERSION_THAT_DENIES;

      assertRuns(java(canDeny ? newest : JDK), canDeny ? "--sun-misc-unsafe-memory-access=deny" : MINIMAL_MODULES,
          "-cp", path, "app.Main", sidecar.endpoint());
    }
  }

  private static void assertRuns(String... command) throws Exception {
    Path log = Files.createTempFile(directory, "output", ".log");
    Process process = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log.toFile()).start();
    try {
      process.waitFor();
    } finally {
      process.destroyForcibly();
    }

    String output = Files.readString(log, StandardCharsets.UTF_8);
    assertTrue(output.contains("Order[item=tea]"), output);
    assertFalse(output.contains("WARNING"), output);
  }

  private static String java(Path jdk) {
    return jdk.resolve("bin/java").toString();
  }

  private static int version(Path jdk) {
    try {
      var line = Pattern.compile("JAVA_VERSION=\"(\\d+)").matcher(Files.readString(jdk.resolve("release")));
      return line.find() ? Integer.parseInt(line.group(1)) : 0;
    } catch (IOException noJdk) {
      return 0;
    }
  }
}
