import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.BitSet;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;

/**
 * One row of the workload matrix: threads that send and wait, and the consumers of their messages. Subclasses add the
 * client. {@code bench/workloads/session.ts} describes the commands.
 *
 * <p>A body starts with the time at which it is due at its consumer, and a sequence number. Negative numbers are probes.
 */
abstract class Workload {
    static final String TAG = "paid";
    /** The number of sharding keys or message groups of ordered messages. */
    static final int ORDER_KEYS = 1_000;
    private static final long START_WITHIN_MS = 75_000;
    private static final long PROBE_EVERY_MS = 3_000;
    private static final long NUDGE_EVERY_MS = 500;
    private static final long CLOSE_WAIT_MS = 500;
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    /** What {@link #close} stops. */
    final List<AutoCloseable> clients = new ArrayList<>();
    private final Map<String, String> settings = new HashMap<>();
    private final Failures failures = new Failures();
    private final AtomicInteger sequences = new AtomicInteger();
    private final List<Future<?>> senders = new ArrayList<>();
    /** For each group, the probes that it has yet to receive. */
    private final List<Set<Integer>> awaitedProbes = new ArrayList<>();
    /** The acknowledged messages that consumers must receive. */
    private final BitSet owed = new BitSet();
    /** One set for each copy of a message that is due. */
    private final List<BitSet> received = new ArrayList<>();
    private byte[] bodies;
    private long delayNanos;
    private volatile boolean isSending;
    private Meter sendLatency = new Meter();
    private Meter deliveryDelay = new Meter();
    private long since = System.nanoTime();
    private int bodyBytes;
    private long started;
    private long acknowledged;
    private long duplicates;
    private long oldMessages;
    private long oldMessagesUnread;

    /** Starts the producers and the consumers. */
    abstract void open() throws Exception;

    /** Returns when the message is stored. {@code sender} numbers the sending thread. */
    abstract void send(int sender, int sequence, byte[] body) throws Exception;

    /** How many probes reach every queue of a topic. */
    abstract int probesPerTopic();

    /** Sends a message that is due at once, and that every subscription matches. */
    abstract void sendProbe(String topic, int index, byte[] body) throws Exception;

    /** Called while a consumer has not received all its probes. */
    void nudge() {}

    /** Called when all consumers have started. */
    void prepare() throws Exception {}

    /** Lets the reader of the backlog continue. */
    void resumeBacklog() {}

    boolean isSubscribed(int sequence) {
        return true;
    }

    /** Whether the innermost cause of a failure shows that the message was not stored. */
    boolean isRefusal(Throwable cause) {
        return false;
    }

    /** Null if the row does not have the setting. */
    final String text(String name) {
        return settings.get(name);
    }

    final int number(String name) {
        return Integer.parseInt(settings.getOrDefault(name, "0"));
    }

    final String topic(int index) {
        return text("name") + "_T" + index;
    }

    final String group(int index) {
        return text("name") + "_G" + index;
    }

    /** Groups share a single topic, and divide several topics among them. */
    final boolean subscribes(int group, int topic) {
        return number("topics") == 1 || topic % number("groups") == group;
    }

    static long sequenceOf(ByteBuffer body) {
        return body.getLong(body.position() + 8);
    }

    final byte[] body(int sequence) {
        int from = Math.floorMod(sequence, bodies.length / bodyBytes) * bodyBytes;
        byte[] body = Arrays.copyOfRange(bodies, from, from + bodyBytes);
        ByteBuffer.wrap(body).putLong(System.nanoTime() + delayNanos).putLong(sequence);
        return body;
    }

    /** Counts a message that a consumer of the group has handled successfully. */
    final synchronized void handled(int group, ByteBuffer body) {
        int sequence = (int) sequenceOf(body);
        if (sequence < 0) {
            awaitedProbes.get(group).remove(-sequence - 1);
            return;
        }
        BitSet seen = received.get(group % received.size());
        if (seen.get(sequence)) duplicates++;
        else deliveryDelay.record(System.nanoTime() - body.getLong(body.position()));
        seen.set(sequence);
    }

    /** Counts a message of the backlog. */
    final synchronized void handledOld() {
        oldMessages++;
        oldMessagesUnread--;
        if (oldMessages == 1 || oldMessagesUnread == 0) notifyAll();
    }

    interface Task {
        void run(int index) throws Exception;
    }

    /** Runs the task for each index below {@code count}, and throws its first failure. */
    static void inParallel(int count, int threads, Task task) throws Exception {
        AtomicInteger next = new AtomicInteger();
        Callable<Void> worker = () -> {
            for (int index; (index = next.getAndIncrement()) < count; ) task.run(index);
            return null;
        };
        for (Future<Void> done : THREADS.invokeAll(Collections.nCopies(threads, worker))) done.get();
    }

    /** Executes commands until stdin closes. Always exits the JVM, which client threads would keep alive. */
    static void serve(Supplier<Workload> create) {
        try (BufferedReader input = new BufferedReader(new InputStreamReader(System.in))) {
            Workload row = create.get();
            for (String line; (line = input.readLine()) != null; row.report()) {
                String[] words = line.split("\t");
                switch (words[0]) {
                    case "open" -> {
                        row = create.get();
                        row.configure(Arrays.copyOfRange(words, 1, words.length));
                        row.open();
                        row.awaitConsumers();
                        // A consumer's first rebalance raises the version of its subscription, and its next pulls can
                        // be refused until a heartbeat has told the broker. That takes 3 s, or 30 s without a nudge.
                        row.awaitConsumers();
                        row.prepare();
                    }
                    case "start" -> row.start(Integer.parseInt(words[1]));
                    case "begin" -> row.begin();
                    case "measure" -> row.measure(Long.parseLong(words[1]));
                    case "report" -> {}
                    case "stop" -> row.stop();
                    case "close" -> row.close();
                    default -> throw new IllegalArgumentException("unknown command " + words[0]);
                }
            }
        } catch (Throwable e) {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        Runtime.getRuntime().halt(0);
    }

    private void configure(String[] pairs) throws Exception {
        for (String pair : pairs) settings.put(pair.split("=", 2)[0], pair.split("=", 2)[1]);
        bodies = Files.readAllBytes(Path.of(text("bodies")));
        bodyBytes = number("bodyBytes");
        delayNanos = TimeUnit.MILLISECONDS.toNanos(number("delayMs"));
        oldMessagesUnread = number("backlog");
        for (int group = 0; group < number("groups"); group++) {
            if (group == 0 || number("topics") == 1) received.add(new BitSet());
            awaitedProbes.add(ConcurrentHashMap.newKeySet());
        }
    }

    /**
     * Returns when every group has received a message from each of its queues. A consumer that starts late would
     * otherwise leave its CPU time to the producer. Probes are repeated, because a consumer may start at a queue's end.
     */
    private void awaitConsumers() throws Exception {
        for (int group = 0; group < number("groups"); group++) {
            for (int probe = 0; probe < number("topics") * probesPerTopic(); probe++)
                if (subscribes(group, probe / probesPerTopic())) awaitedProbes.get(group).add(probe);
        }
        long startMs = System.currentTimeMillis();
        long probedMs = 0;
        long nudgedMs = startMs;
        while (true) {
            Integer[] awaited = awaitedProbes.stream().flatMap(Set::stream).distinct().toArray(Integer[]::new);
            if (awaited.length == 0) return;
            long nowMs = System.currentTimeMillis();
            if (nowMs - startMs > START_WITHIN_MS)
                throw new IllegalStateException("a consumer has not started after " + START_WITHIN_MS / 1_000 + " s: "
                    + awaited.length + " probes were not received; failed probes: " + failures.takeJson());
            if (nowMs - probedMs > PROBE_EVERY_MS) {
                inParallel(awaited.length, 16, at -> probe(awaited[at]));
                probedMs = System.currentTimeMillis();
            }
            if (nowMs - nudgedMs > NUDGE_EVERY_MS) {
                nudge();
                nudgedMs = System.currentTimeMillis();
            }
            Thread.sleep(20);
        }
    }

    private void probe(int probe) {
        try {
            sendProbe(topic(probe / probesPerTopic()), probe % probesPerTopic(), body(-probe - 1));
        } catch (Exception e) {
            failures.add(e, this::isRefusal);
        }
    }

    private void start(int sendersPerGroup) {
        isSending = true;
        for (int thread = 0; thread < sendersPerGroup * number("brokers"); thread++) {
            int sender = thread;
            senders.add(THREADS.submit(() -> {
                while (isSending) sendNext(sender);
            }));
        }
    }

    /** A suspended consumer notices only within a second that it may continue. */
    private synchronized void begin() throws InterruptedException {
        if (number("backlog") == 0) return;
        oldMessages = 0;
        resumeBacklog();
        wait(START_WITHIN_MS);
        if (oldMessages == 0) throw new IllegalStateException("the reader of the backlog has not resumed");
    }

    /** Ends early when the backlog has been read, because the rest would measure the live traffic alone. */
    private synchronized void measure(long durationMs) throws InterruptedException {
        long endMs = System.currentTimeMillis() + durationMs;
        for (long leftMs = durationMs; leftMs > 0; leftMs = endMs - System.currentTimeMillis()) {
            if (number("backlog") > 0 && oldMessagesUnread <= 0) return;
            wait(leftMs);
        }
    }

    private void sendNext(int sender) {
        int sequence = sequences.getAndIncrement();
        long startNanos = System.nanoTime();
        boolean isStored = true;
        try {
            send(sender, sequence, body(sequence));
        } catch (Exception e) {
            failures.add(e, this::isRefusal);
            isStored = false;
        }
        long nanos = System.nanoTime() - startNanos;
        synchronized (this) {
            started++;
            sendLatency.record(nanos);
            if (isStored) acknowledged++;
            if (isStored && isSubscribed(sequence)) owed.set(sequence);
        }
    }

    private void stop() throws Exception {
        isSending = false;
        for (Future<?> sender : senders) sender.get();
        senders.clear();
    }

    /** A gRPC consumer stops receiving at once, but then waits for its long polls. It finishes in the background. */
    private void close() throws Exception {
        List<Future<?>> closing = new ArrayList<>();
        for (AutoCloseable client : clients) {
            closing.add(THREADS.submit(() -> {
                client.close();
                return null;
            }));
        }
        long endMs = System.currentTimeMillis() + CLOSE_WAIT_MS;
        while (System.currentTimeMillis() < endMs && !closing.stream().allMatch(Future::isDone)) Thread.sleep(10);
    }

    private synchronized void report() {
        long backlog = 0;
        for (BitSet seen : received) {
            BitSet missing = (BitSet) owed.clone();
            missing.andNot(seen);
            backlog += missing.cardinality();
        }
        long now = System.nanoTime();
        System.out.println(String.format(Locale.ROOT,
            "{\"seconds\":%.6f,\"started\":%d,\"acknowledged\":%d,\"failures\":%s,\"delivered\":%d,\"backlog\":%d,"
                + "\"p50\":%.3f,\"p99\":%.3f,\"sendP50\":%.3f,\"sendP99\":%.3f,\"duplicates\":%d,\"oldMessages\":%d}",
            (now - since) / 1e9, started, acknowledged, failures.takeJson(), deliveryDelay.count(), backlog,
            deliveryDelay.at(0.5), deliveryDelay.at(0.99), sendLatency.at(0.5), sendLatency.at(0.99),
            duplicates, oldMessages));
        System.out.flush();
        since = now;
        started = 0;
        acknowledged = 0;
        oldMessages = 0;
        sendLatency = new Meter();
        deliveryDelay = new Meter();
    }
}
