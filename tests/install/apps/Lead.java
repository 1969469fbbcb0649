import dev.coterie.Coterie;

/** Joins the group $GROUP, and exits once it has led. */
public class Lead {
  public static void main(String[] arguments) throws Exception {
    try (Coterie client = Coterie.fromEnvironment()) {
      var election = client.getGroup(System.getenv("GROUP")).election();
      System.out.println(election.lead(term -> "leads in term " + term).get());
    }
  }
}
