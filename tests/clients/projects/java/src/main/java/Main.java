import gavel.FakeGavel;
import gavel.Gavel;
import java.time.Duration;

public class Main {
    public static void main(String[] arguments) throws Exception {
        Gavel gavel = new Gavel();
        System.out.println("token " + gavel.requireLeader());
        gavel.job("import", Duration.ofMinutes(1), token -> System.out.println("work"));
        Gavel fake = new FakeGavel();
        fake.lock("a", Gavel.Lock::require);
    }
}
