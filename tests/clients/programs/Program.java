import gavel.Gavel;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.Arrays;
import java.util.OptionalLong;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.Logger;
import java.util.stream.Collectors;

/** Java test program for ../languages.py: Program SOCKET ELECTION. */
public final class Program {
    private static final Semaphore FINISH = new Semaphore(0);
    private static final Semaphore GO = new Semaphore(0); // lets onRevoke return

    private static final boolean THROWS = System.getenv("THROWS") != null; // every callback fails
    private static final boolean EXITS = System.getenv("EXITS") != null;

    private static Logger logger; // keeps its filter alive

    private Program() {
    }

    private static synchronized void say(Object... words) {
        System.out.println(Arrays.stream(words).map(String::valueOf).collect(Collectors.joining(" ")));
        System.out.flush();
    }

    private static void changed(boolean leader, OptionalLong token) {
        sayAndThrow("change", leader, text(token));
        String blocker = System.getenv("BLOCKER");
        while (leader && blocker != null && Files.exists(Path.of(blocker))) {
            LockSupport.parkNanos(10_000_000);
        }
    }

    private static void exitIfAsked() {
        if (EXITS) {
            throw new StackOverflowError();
        }
    }

    private static void revoked(long token) {
        sayAndThrow("revoked", token, nowNs());
        if (System.getenv("SLOW") != null) {
            GO.acquireUninterruptibly();
        }
    }

    private static void churn(Gavel gavel) throws InterruptedException {
        Thread[] threads = new Thread[4];
        for (int i = 0; i < threads.length; i++) {
            threads[i] = new Thread(() -> {
                for (int j = 0; j < 25; j++) {
                    gavel.attach(Program::revoked);
                    gavel.detach();
                }
            });
            threads[i].start();
        }
        for (Thread thread : threads) {
            thread.join();
        }
        say("churned");
    }

    private static void sayAndThrow(Object... words) {
        say(words);
        if (THROWS) {
            throw new IllegalStateException(words[0].toString());
        }
    }

    private static long nowNs() {
        try {
            String text = Files.readString(Path.of("/proc/uptime"));
            return Long.parseLong(text.substring(0, text.indexOf(' ')).replace(".", "")) * 10_000_000;
        } catch (Exception e) {
            throw new IllegalStateException(e);
        }
    }

    private static String text(OptionalLong token) {
        return token.isPresent() ? Long.toString(token.getAsLong()) : "-";
    }

    private static String text(Gavel.Problem problem) {
        return problem.reason().name().toLowerCase().replace('_', '-') + " " + problem.text();
    }

    private static void work(Gavel.Leadership leadership) {
        say("started", leadership.token(), nowNs());
        exitIfAsked();
        boolean finished = false;
        try {
            FINISH.acquire();
            finished = true;
        } catch (InterruptedException e) {
            say(leadership.cancelled() ? "cancelled" : "interrupted", leadership.token(), nowNs());
        }
        if (!finished) {
            FINISH.acquireUninterruptibly();
        }
        say("stopped", leadership.token(), nowNs());
        if (System.getenv("FAILS") != null) {
            throw new IllegalStateException("as the test wants");
        }
    }

    public static void main(String[] arguments) throws Exception {
        if (THROWS || EXITS) {
            Thread.setDefaultUncaughtExceptionHandler((thread, e) -> say("failed"));
            logger = Logger.getLogger("gavel");
            logger.setFilter(record -> {
                throw new IllegalStateException("cannot log");
            });
        }
        Gavel gavel = new Gavel(Path.of(arguments[0]), arguments.length > 1 ? arguments[1] : "");
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            switch (line) {
                case "is_leader" -> say("is_leader", gavel.isLeader());
                case "token" -> say("token", text(gavel.token()));
                case "holder" -> say("holder", gavel.holder()
                    .map(h -> h.identity() + " " + h.isSelf() + " " + h.address().orElse("")).orElse("-"));
                case "require" -> {
                    try {
                        say("require", gavel.requireLeader());
                    } catch (Gavel.NotLeader e) {
                        say("require", "not-leader", e.getMessage());
                    }
                }
                case "problem" -> say("problem", gavel.problem().map(Program::text).orElse("-"));
                case "watch" -> gavel.onChange(Program::changed);
                case "attach" -> {
                    try {
                        gavel.attach(Program::revoked);
                    } catch (OutOfMemoryError e) {
                        say("cannot");
                    }
                }
                case "detach" -> {
                    gavel.detach();
                    say("detached");
                }
                case "close" -> {
                    gavel.close();
                    say("closed");
                }
                case "run" -> {
                    Thread thread = new Thread(() -> run(gavel));
                    thread.setDaemon(true);
                    thread.start();
                }
                case "run_here" -> { // in this thread, so that it needs no other
                    try {
                        run(gavel);
                    } catch (OutOfMemoryError e) {
                        say("cannot");
                    }
                }
                case "attach_only" -> gavel.attach();
                case "job" -> {
                    Thread thread = new Thread(() -> runJob(gavel, arguments[1]));
                    thread.setDaemon(true);
                    thread.start();
                }
                case "schedule" -> Executors.newScheduledThreadPool(1, Program::daemon).scheduleAtFixedRate(
                    () -> tick(gavel), 1000 - System.currentTimeMillis() % 1000, 1000, TimeUnit.MILLISECONDS);
                case "interrupt" -> {
                    Thread.getAllStackTraces().keySet().stream()
                        .filter(thread -> thread.getName().startsWith("gavel-")).forEach(Thread::interrupt);
                    say("interrupt", "sent");
                }
                case "finish" -> FINISH.release();
                case "go" -> GO.release();
                case "churn" -> churn(gavel);
                default -> throw new IllegalArgumentException(line);
            }
        }
    }

    private static void workOnJob(long token) {
        workOnDue(token, "");
    }

    private static void workOnDue(long token, String due) {
        say("working", token, due);
        exitIfAsked();
        FINISH.acquireUninterruptibly();
        if (System.getenv("FAILS") != null) {
            throw new IllegalStateException("as the test wants");
        }
    }

    private static void runJob(Gavel gavel, String election) {
        long timeoutMs = Long.parseLong(System.getenv().getOrDefault("JOB_TIMEOUT_MS", "60000"));
        Duration period = Duration.ofMillis(Long.parseLong(System.getenv().getOrDefault("JOB_PERIOD_MS", "60000")));
        try {
            String name = System.getenv().getOrDefault("JOB_NAME", "import");
            String retries = System.getenv("JOB_RETRIES");
            String due = System.getenv("JOB_DUE");
            boolean others = System.getenv("JOB_OPTIONS") != null;
            if (others || retries != null || due != null) {
                Gavel.JobOptions options =
                    new Gavel.JobOptions().overlap(others).overdueAfter(Duration.ofDays(others ? 4 : 0));
                if (retries != null) {
                    options.retries(Integer.parseInt(retries));
                }
                say("job", due == null ? gavel.job(name, period, Program::workOnJob, options)
                    : gavel.jobDue(name, period, due, Program::workOnDue, options));
                return;
            }
            say("job", gavel.job(name, period, Program::workOnJob, false, election,
                Duration.ofMillis(timeoutMs)));
        } catch (Gavel.Undecided e) {
            say("job", "undecided", e.getMessage());
        } catch (IllegalStateException e) {
            say("job", "failed");
        } catch (Exception e) {
            say("job", e);
        }
    }

    private static Thread daemon(Runnable code) {
        Thread thread = new Thread(code);
        thread.setDaemon(true);
        return thread;
    }

    private static void tick(Gavel gavel) {
        long due = Math.round(System.currentTimeMillis() / 1000.0);
        try {
            say("called", gavel.job("tick", Duration.ofSeconds(1), token -> Files.writeString(
                Path.of(System.getenv("RUNS")), due + " " + token + "\n", StandardOpenOption.CREATE,
                StandardOpenOption.APPEND)));
        } catch (Exception e) {
            say("called", e);
        }
    }

    private static void run(Gavel gavel) {
        try {
            boolean[] worked = {false};
            gavel.run((leadership) -> {
                work(leadership);
                worked[0] = true;
            });
            say(worked[0] ? "returned" : "refused");
        } catch (IllegalStateException e) {
            say("refused", e);
        } catch (Exception e) {
            say("failed", e);
        }
    }
}
