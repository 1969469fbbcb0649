import dev.coterie.Coterie;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;

/** Joins the group $GROUP with the starter's client, and exits once it has led. */
@EnableAutoConfiguration
public class SpringLead {
  public static void main(String[] arguments) throws Exception {
    try (var context = SpringApplication.run(SpringLead.class)) {
      var election = context.getBean(Coterie.class).getGroup(System.getenv("GROUP")).election();
      System.out.println(election.lead(term -> "leads in term " + term).get());
    }
  }
}
