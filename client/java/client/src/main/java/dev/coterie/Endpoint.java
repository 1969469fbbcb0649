package dev.coterie;

import java.net.InetSocketAddress;
import java.net.SocketAddress;
import java.net.URI;
import java.net.UnixDomainSocketAddress;
import java.util.Map;

/** The address of a sidecar. A host name is not resolved yet. */
record Endpoint(String text, SocketAddress address, String authority) {
  private static final String UNIX = "unix:";

  static Endpoint fromEnvironment(Map<String, String> environment) {
    String socket = environment.getOrDefault("COTERIE_SOCKET", "").strip();
    if (!socket.isEmpty()) {
      return parse("COTERIE_SOCKET", socket.startsWith(UNIX) ? socket : UNIX + socket);
    }
    String url = environment.getOrDefault("COTERIE_ENDPOINT", "");
    return parse("COTERIE_ENDPOINT", url.isBlank() ? "http://127.0.0.1:7300" : url);
  }

  static Endpoint parse(String name, String written) {
    String text = Arguments.required(name, written).strip();
    try {
      return text.regionMatches(true, 0, UNIX, 0, UNIX.length()) ? unix(text) : tcp(text);
    } catch (IllegalArgumentException invalid) {
      throw new IllegalArgumentException(name + ": \"" + text + "\" is not valid (" + invalid.getMessage()
          + "); use http://127.0.0.1:7300 or unix:/run/coterie/coterie.sock", invalid);
    }
  }

  private static Endpoint unix(String text) {
    String path = text.substring(UNIX.length()).replaceFirst("^//", "");
    if (path.isEmpty()) {
      throw new IllegalArgumentException("it has no path");
    }
    return new Endpoint(text, UnixDomainSocketAddress.of(path), "localhost");
  }

  /** {@link URI#getHost} would reject the underscores that the names of containers have. */
  private static Endpoint tcp(String text) {
    URI url = URI.create(text);
    String authority = url.getAuthority();
    if (!"http".equalsIgnoreCase(url.getScheme()) || authority == null || url.getPath().length() > 1) {
      throw new IllegalArgumentException("it is not http://host:port");
    }

    int colon = authority.lastIndexOf(':');
    boolean hasPort = colon > authority.lastIndexOf(']');
    String host = hasPort ? authority.substring(0, colon) : authority;
    int port = hasPort ? Integer.parseInt(authority.substring(colon + 1)) : 80;
    return new Endpoint(text, InetSocketAddress.createUnresolved(host, port), authority);
  }

  /** May block. */
  SocketAddress resolve() {
    return address instanceof InetSocketAddress tcp
        ? new InetSocketAddress(tcp.getHostString(), tcp.getPort())
        : address;
  }

  CoterieException unreachable(String reason) {
    return Errors.temporary("unreachable", "no connection to the sidecar at " + text + ": " + reason);
  }
}
