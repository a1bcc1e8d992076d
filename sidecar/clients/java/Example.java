import gavel.Gavel;
import java.io.IOException;

public class Example {
    static void save(long token) throws IOException {
        System.out.println("write with " + token);
    }

    public static void main(String[] arguments) throws Exception {
        new Gavel().run(leadership -> {
            while (!leadership.cancelled()) { // otherwise stop now, because the lease ends soon
                try {
                    save(leadership.require()); // ask before each effect
                } catch (IOException | RuntimeException e) {
                    System.err.println("saving failed; trying again: " + e);
                }
                Thread.sleep(1000); // interrupted when it is time to stop
            }
        });
    }
}
