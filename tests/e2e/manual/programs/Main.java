// Uses deploy/example/Sidecar.java. sidecar_files.py describes its arguments and output.

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Arrays;
import java.util.Map;

public class Main {
    static void say(String event, String kind, long token, String due) {
        long micros = ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
        System.out.println(micros / 1000.0 + " " + event + " " + kind + " " + token + " " + due);
    }

    static Duration seconds(String variable) {
        return Duration.ofSeconds(Long.parseLong(System.getenv(variable)));
    }

    /** It gives up only if it has been interrupted, and if its deadline, where it has one, agrees. */
    static Void work(String kind, long token, String due, Instant deadline) throws Exception {
        say("begin", kind, token, due);
        boolean interrupted = false;
        for (String order; !(order = Files.readString(Path.of(kind))).equals("finish"); ) {
            if (order.equals("fail")) throw new AssertionError("as ordered");
            if (order.equals("exit")) System.exit(3);
            if (order.equals("misuse")) Sidecar.lock("", Duration.ZERO, held -> null);
            if (order.equals("work") && interrupted && Instant.now().isAfter(deadline)) {
                say("cancelled", kind, token, "");
                Thread.currentThread().interrupt(); // as Java's habits demand
                return null;
            }
            try {
                Thread.sleep(50);
            } catch (InterruptedException interrupt) {
                interrupted = true;
            }
        }
        say("end", kind, token, "");
        return null;
    }

    static void takeLock() {
        try {
            Sidecar.lock(System.getenv("NAME"), seconds("WAIT_S"), token -> work("lock", token, "", Instant.MIN));
            say("returned", "lock", 0, "");
        } catch (Exception error) {
            say(error instanceof Sidecar.Busy ? "busy" : "failed", "lock", 0, "");
        }
    }

    public static void main(String[] args) throws Exception {
        say("started", "java", 0, ""); // loads the classes, which would delay the first report of work
        var job = new Sidecar.Job(System.getenv("NAME"), Duration.ofDays(1), System.getenv("DUE"), seconds("MAX_TIME_S"),
                                  (token, due, deadline) -> work("job", token, due, deadline));
        Map<String, Sidecar.Task> tasks = Map.of(
            "poll", stop -> Sidecar.poll(stop, seconds("WORK_S"), (token, deadline) -> work("poll", token, "", deadline)),
            "job", job::keepCalling,
            "lock", stop -> takeLock());
        if (args[0].equals("make-up")) job.makeUp(args[1]);
        else Sidecar.untilSigterm(Arrays.stream(args).map(tasks::get).toArray(Sidecar.Task[]::new));
    }
}
