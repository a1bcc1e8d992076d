// Java program for ../test_fakes.py: Fakes fake|real
import gavel.FakeGavel;
import gavel.Gavel;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Collectors;

public class Fakes {
    private static final String NAME = "order 42";
    private static final Duration HOUR = Duration.ofHours(1);

    private interface Work {
        Object run(Gavel.Lock lock) throws Exception;
    }

    private static void say(Object... words) {
        System.out.println(Arrays.stream(words).map(String::valueOf).collect(Collectors.joining(" ")));
    }

    private static <T> Future<T> start(Callable<T> code) {
        FutureTask<T> task = new FutureTask<>(code);
        new Thread(task).start();
        return task;
    }

    /** Returns the result of the work, or the code of the error. */
    private static Object locked(Gavel gavel, long waitMs, int slots, Work work) throws Exception {
        Object[] result = {null};
        try {
            gavel.lock(NAME, lock -> result[0] = work.run(lock),
                new Gavel.LockOptions().waitAtMost(Duration.ofMillis(waitMs)).slots(slots));
            return result[0];
        } catch (Gavel.LockError e) {
            return e.code();
        }
    }

    private static Object token(Gavel gavel, long waitMs) throws Exception {
        return locked(gavel, waitMs, 1, Gavel.Lock::require);
    }

    private static Object nest(Gavel gavel) throws Exception {
        return locked(gavel, 0, 2, lock -> lock.slot() + " " + nest(gavel));
    }

    private static void leadership(FakeGavel fake) throws Exception {
        say("new", fake.isLeader(), fake.holder().get().isSelf());
        long first = fake.lead();
        say("lead", fake.isLeader(), fake.holder().get().isSelf(), fake.requireLeader() == first);
        fake.follow();
        say("follow", fake.isLeader());
        say("again", fake.lead() > first);
        BlockingQueue<Integer> changes = new LinkedBlockingQueue<>();
        fake.onChange((leader, token) -> changes.add(leader ? 1 : 0));
        fake.follow();
        fake.lead();
        fake.lead();
        fake.follow();
        say("changes", changes.take(), changes.take(), changes.take(), changes.take(), changes.take(),
            changes.take());

        BlockingQueue<Gavel.Leadership> works = new LinkedBlockingQueue<>();
        int[] runs = {0};
        Future<?> running = start(() -> {
            fake.run(current -> {
                works.add(current);
                if (++runs[0] == 1) {
                    Thread.sleep(Long.MAX_VALUE);
                }
            });
            return null;
        });
        long token = fake.lead();
        boolean leads = fake.isLeader();
        Gavel.Leadership current = works.take();
        say("run", leads, current.token() == token);
        fake.follow();
        say("cancelled", current.cancelled(), fake.isLeader());
        token = fake.lead();
        say("rerun", works.take().token() == token);
        running.get();
        BlockingQueue<Long> revoked = new LinkedBlockingQueue<>();
        fake.attach(revoked::add);
        leads = fake.isLeader();
        fake.follow();
        say("revoked", leads, revoked.take() == token);
        fake.detach();
    }

    private static void jobs(FakeGavel fake) throws Exception {
        List<Long> tokens = new ArrayList<>();
        Gavel.JobWork work = tokens::add;
        say("job", fake.job("a", HOUR, work), fake.job("a", HOUR, work), tokens.get(1) > tokens.get(0));
        fake.skipJob("a");
        say("skip", fake.job("b", HOUR, work), fake.job("a", HOUR, work), fake.job("a", HOUR, work));
        say("retries", fake.job("a", HOUR, work, new Gavel.JobOptions().retries(3)));
        for (int call = 0; call < 2; call++) {
            fake.jobDue("a", HOUR, "any time", (token, due) -> say("due", due));
            fake.setDue("2027-01-08T01:00:00.000Z");
        }
    }

    private static void locks(FakeGavel fake) throws Exception {
        say("lock", (Long) token(fake, 0) < (Long) token(fake, 0));
        fake.holdLock(NAME);
        Future<Object> waiting = start(() -> token(fake, Long.MAX_VALUE));
        say("held", token(fake, 0), token(fake, 50));
        fake.freeLock(NAME);
        say("freed", (Long) waiting.get() > 0);
        say("slots", nest(fake));
        say("other", locked(fake, 0, 2, lock -> locked(fake, 0, 3, Gavel.Lock::require)));
        boolean[] noticed = {false};
        Object code = locked(fake, 0, 1, lock -> {
            fake.loseLock(NAME);
            return noticed[0] = lock.cancelled();
        });
        say("lost", noticed[0], code);
        say("relock", (Long) token(fake, 0) > 0);
    }

    private static void real(Gavel gavel) throws Exception {
        say("is_leader", gavel.isLeader());
        Gavel.Problem problem = gavel.problem().get();
        say("problem", problem.reason().name().toLowerCase(Locale.ROOT).replace('_', '-'), problem.text());
        try {
            gavel.run(null);
        } catch (UnsupportedOperationException e) {
            say("run", e.getMessage());
        }
        try {
            gavel.job("a", HOUR, null);
        } catch (Gavel.Undecided e) {
            say("job", e.getMessage());
        }
        try {
            gavel.lock(NAME, null);
        } catch (Gavel.LockError e) {
            say("lock", e.code(), e.getMessage());
        }
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments[0].equals("real")) {
            real(new Gavel());
            return;
        }
        FakeGavel fake = new FakeGavel();
        leadership(fake);
        jobs(fake);
        locks(fake);
        fake.attach(); // an open fake must not keep the JVM alive
    }
}
