import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.locks.LockSupport;

/** The part of a keyed load that does not depend on the client. {@code keyed-load.ts} describes its settings and output. */
final class KeyedLoad {
    private static final PrintStream OUT = System.out;

    final String address = System.getProperty("load.address");
    final String topic = System.getProperty("load.topic");
    /** Null without authentication. */
    final String username = System.getProperty("load.username");
    final String password = System.getProperty("load.password");
    private final int keys = Integer.getInteger("load.keys");
    private final long pauseMs = Long.getLong("load.pauseMs");
    private final boolean repeatsFailedSends = Boolean.getBoolean("load.repeatsFailedSends");
    private volatile boolean sending = true;

    interface Sender {
        /** Returns the queueOffset, or -1 if the protocol has none. */
        long send(int key, String body) throws Exception;
    }

    KeyedLoad() {
        System.setOut(System.err);
    }

    /** The first request of a cold JVM can time out, and a balancer may not have marked a server as up yet. */
    static <T> T retried(Callable<T> step) throws InterruptedException {
        for (;; Thread.sleep(500)) {
            try {
                return step.call();
            } catch (Exception e) {
                System.err.println("start-up failed: " + e);
            }
        }
    }

    void delivered(String body) {
        OUT.println("delivered " + body);
    }

    void run(Sender sender) throws Exception {
        List<Thread> threads = new ArrayList<>();
        for (int at = 0; at < keys; at++) {
            int key = at;
            threads.add(new Thread(() -> sendAll(sender, key)));
        }
        for (Thread thread : threads) thread.start();
        System.in.read();
        sending = false;
        for (Thread thread : threads) thread.join();
        OUT.println("stopped");
    }

    private void sendAll(Sender sender, int key) {
        for (long sequence = 0; sending; LockSupport.parkNanos(pauseMs * 1_000_000)) {
            String body = key + " " + sequence;
            OUT.println("sent " + body);
            try {
                OUT.println("acknowledged " + body + " " + sender.send(key, body));
            } catch (Exception e) {
                OUT.println("indeterminate " + body);
                System.err.println(java.time.Instant.now() + " " + body + ": " + e + " " + e.getCause());
                if (repeatsFailedSends) continue;
            }
            sequence++;
        }
    }
}
