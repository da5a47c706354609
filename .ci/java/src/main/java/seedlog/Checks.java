package seedlog;

import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.common.KafkaFuture;

/** Compares answers with what Apache Kafka gives, and counts the comparisons. */
final class Checks {
    int count;

    void same(String what, Object wanted, Object found) {
        if (!Objects.equals(wanted, found)) {
            throw new AssertionError(what + ": wanted " + wanted + ", found " + found);
        }
        count++;
    }

    void refused(String what, Class<?> wanted, KafkaFuture<?> answer) throws InterruptedException {
        Class<?> found = null;
        try {
            answer.get();
        } catch (ExecutionException refusal) {
            found = refusal.getCause().getClass();
        }
        same(what, wanted, found);
    }

    /** For what follows by itself, such as a rebalance. */
    void becomes(String what, Object wanted, Callable<Object> look) throws Exception {
        long end = System.nanoTime() + 60_000_000_000L;
        Object found;
        while (!wanted.equals(found = look.call()) && System.nanoTime() < end) {
            Thread.sleep(20);
        }
        same(what, wanted, found);
    }

    /** The number of wrong answers that were seen to be rejected. */
    static int rejectDoctoredAnswers() throws Exception {
        Checks checks = new Checks();
        int rejected = 0;
        try {
            checks.same("doctored", 1L, 2L);
        } catch (AssertionError wanted) {
            rejected++;
        }
        try {
            checks.refused("doctored", IllegalStateException.class, KafkaFuture.completedFuture(0));
        } catch (AssertionError wanted) {
            rejected++;
        }
        if (rejected != 2) {
            throw new AssertionError("a doctored answer was accepted");
        }
        return rejected;
    }
}
