package example;

/** The body of a request, and the value of its task. */
record Order(String id, long cents) {
  Order {
    if (id == null || id.isBlank() || cents <= 0) {
      throw new IllegalArgumentException("an order needs an id and a positive number of cents");
    }
  }
}
