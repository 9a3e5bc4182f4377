import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/**
 * Makes the calls, and does the arithmetic, of stock programs that compute with queue offsets: the exporter, the Dashboard
 * 2.1 and 3.1, and Flink's source. It also runs mqadmin. Input: one tab-separated command per line. Output: "=" and its
 * results, likewise separated.
 */
public final class OffsetPrograms {
    private static final int BATCH = 32;
    private static final int PAGE_SIZE = 20;
    private static final int PULLS_MAX = 1_000;
    private static final long PATIENCE_MS = 60_000;
    private final String namesrv;
    private final DefaultMQAdminExt admin = new DefaultMQAdminExt(PATIENCE_MS);
    private final Map<String, DefaultMQPullConsumer> pullers = new HashMap<>();
    private final Map<String, Split> splits = new HashMap<>();

    private record Split(DefaultLitePullConsumer consumer, long start) {}

    private OffsetPrograms(String namesrv) throws Exception {
        this.namesrv = namesrv;
        admin.setNamesrvAddr(namesrv);
        admin.start();
    }

    public static void main(String[] args) throws Exception {
        PrintStream out = new PrintStream(new FileOutputStream(FileDescriptor.out), true);
        OffsetPrograms programs = new OffsetPrograms(args[0]);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            List<String> results;
            try {
                results = programs.run(line.split("\t"));
            } catch (Exception error) {
                results = List.of(error.toString().replace('\n', ' '));
            }
            out.println("=" + String.join("\t", results));
        }
        System.exit(0);
    }

    private List<String> run(String[] a) throws Exception {
        return switch (a[0]) {
            case "exporter" -> exporter(a[1], a[2]);
            case "dashboard-2" -> pages(a[1], Long.parseLong(a[2]), Long.parseLong(a[3]));
            case "dashboard-3" -> window(a[1], Long.parseLong(a[2]), Long.parseLong(a[3]));
            case "flink-start" -> startSplit(a[1], a[2]);
            case "flink-poll" -> poll(splits.remove(a[1]), Integer.parseInt(a[2]));
            case "mqadmin" -> mqadmin(Arrays.copyOfRange(a, 1, a.length));
            default -> throw new IllegalArgumentException("unknown command " + a[0]);
        };
    }

    /** The lag by the alert rule and by the group's difference, and the messages from which the latency is taken. */
    private List<String> exporter(String topic, String group) throws Exception {
        long lag = admin.examineTopicStats(topic).getOffsetTable().values().stream().mapToLong(one -> one.getMaxOffset()).sum();
        var stats = admin.examineConsumeStats(group, topic);
        TreeSet<String> oldest = new TreeSet<>();
        for (var row : stats.getOffsetTable().entrySet()) {
            long consumed = row.getValue().getConsumerOffset();
            lag -= consumed;
            for (MessageExt message : found(puller("TOOLS_CONSUMER").pull(row.getKey(), "*", consumed, 1))) oldest.add(body(message));
        }
        List<String> results = new ArrayList<>(List.of(Long.toString(lag), Long.toString(stats.computeTotalDiff())));
        results.addAll(oldest);
        return results;
    }

    /** Counts the rows by subtraction. It pulls at the start of a page until the page is full, without moving on. */
    private List<String> pages(String topic, long beginMs, long endMs) throws Exception {
        DefaultMQPullConsumer consumer = puller("TOOLS_CONSUMER");
        List<String> rows = new ArrayList<>();
        for (MessageQueue queue : new TreeSet<>(consumer.fetchSubscribeMessageQueues(topic))) {
            long first = consumer.searchOffset(queue, beginMs);
            long end = consumer.searchOffset(queue, endMs);
            if (end - first > PULLS_MAX * PAGE_SIZE) return List.of("rows: " + (end - first));
            for (long start = first; start < end; start += PAGE_SIZE) {
                int full = rows.size() + (int) Math.min(PAGE_SIZE, end - start);
                while (rows.size() < full) {
                    List<MessageExt> messages = found(consumer.pull(queue, "*", start, BATCH));
                    if (messages.isEmpty()) break;
                    messages.stream().limit(full - rows.size()).forEach(message -> rows.add(body(message)));
                }
            }
        }
        return rows;
    }

    /** Reads at most the last 32,000 offsets of the window. */
    private List<String> window(String topic, long beginMs, long endMs) throws Exception {
        DefaultMQPullConsumer consumer = puller("studio-pool-pull-consumer");
        List<String> rows = new ArrayList<>();
        for (MessageQueue queue : new TreeSet<>(consumer.fetchSubscribeMessageQueues(topic))) {
            long min = consumer.minOffset(queue);
            long max = consumer.maxOffset(queue);
            long first = Math.clamp(consumer.searchOffset(queue, beginMs), min, max);
            long end = Math.clamp(consumer.searchOffset(queue, endMs + 1), first, max);
            for (long at = Math.max(first, end - PULLS_MAX * BATCH); at < end; ) {
                PullResult result = consumer.pull(queue, "*", at, BATCH);
                if (result.getNextBeginOffset() <= at) break;
                at = result.getNextBeginOffset();
                for (MessageExt message : found(result)) {
                    if (message.getStoreTimestamp() >= beginMs && message.getStoreTimestamp() <= endMs) rows.add(body(message));
                }
            }
        }
        return rows;
    }

    /** Starts to read queue 0 at a saved position, or at one that the enumerator looks up with its admin client. */
    private List<String> startSplit(String topic, String from) throws Exception {
        MessageQueue queue = new MessageQueue(topic, "broker-a", 0);
        long start = from.equals("earliest") ? admin.minOffset(queue) : Long.parseLong(from);
        DefaultLitePullConsumer consumer = new DefaultLitePullConsumer("flink-" + topic);
        consumer.setNamesrvAddr(namesrv);
        consumer.setAutoCommit(false);
        consumer.start();
        splits.put(topic, new Split(consumer, start));
        consumer.assign(List.of(queue));
        consumer.seek(queue, start);
        return List.of("started");
    }

    /** The first pull races with the seek, so Flink drops the messages before its start. */
    private static List<String> poll(Split split, int count) {
        List<String> bodies = new ArrayList<>();
        for (long deadlineMs = System.currentTimeMillis() + PATIENCE_MS; bodies.size() < count && System.currentTimeMillis() < deadlineMs; ) {
            for (MessageExt message : split.consumer.poll(100)) if (message.getQueueOffset() >= split.start) bodies.add(body(message));
        }
        Thread.startVirtualThread(split.consumer::shutdown);
        return bodies;
    }

    private static List<String> mqadmin(String[] arguments) {
        ByteArrayOutputStream printed = new ByteArrayOutputStream();
        System.setOut(new PrintStream(printed, true, StandardCharsets.UTF_8));
        MQAdminStartup.main0(arguments, null);
        return printed.toString(StandardCharsets.UTF_8).lines().toList();
    }

    private DefaultMQPullConsumer puller(String group) throws Exception {
        if (!pullers.containsKey(group)) {
            DefaultMQPullConsumer consumer = new DefaultMQPullConsumer(group);
            consumer.setNamesrvAddr(namesrv);
            consumer.start();
            pullers.put(group, consumer);
        }
        return pullers.get(group);
    }

    private static List<MessageExt> found(PullResult result) {
        return result.getPullStatus() == PullStatus.FOUND ? result.getMsgFoundList() : List.of();
    }

    private static String body(MessageExt message) {
        return new String(message.getBody(), StandardCharsets.UTF_8);
    }
}
