import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * Stock consumers for {@code chaos/consumers/clients.ts}. Reads the commands
 * {@code start GROUP TOPIC ADDRESS push|assign first|last} and {@code stop GROUP}, and prints {@code started GROUP},
 * {@code stopped GROUP} and {@code delivered GROUP BROKER QUEUE_ID QUEUE_OFFSET BODY}. Ends with its input.
 */
public final class LiveConsumers {
    private static final PrintStream OUT = System.out;
    /** Replaces the client's periods of 5 to 30 s, so that a round is short. */
    private static final int PERIOD_MS = 1_000;

    public static void main(String[] args) throws Exception {
        System.setOut(System.err);
        System.setProperty("rocketmq.client.rebalance.waitInterval", String.valueOf(2 * PERIOD_MS));
        Map<String, CountDownLatch> stops = new ConcurrentHashMap<>();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            String group = words[1];
            if (words[0].equals("stop")) {
                stops.remove(group).countDown();
                continue;
            }
            CountDownLatch stop = new CountDownLatch(1);
            stops.put(group, stop);
            ConsumeFromWhere from =
                words[5].equals("first") ? ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET : ConsumeFromWhere.CONSUME_FROM_LAST_OFFSET;
            new Thread(() -> {
                // A consumer fails to start if a request times out, as the first one of a cold JVM may.
                do {
                    try {
                        if (words[4].equals("push")) push(words[3], words[2], group, from, stop);
                        else assign(words[3], words[2], group, from, stop);
                    } catch (Exception e) {
                        e.printStackTrace();
                        LockSupport.parkNanos(PERIOD_MS * 1_000_000L);
                    }
                } while (stop.getCount() > 0);
                OUT.println("stopped " + group);
            }).start();
        }
        System.exit(0);
    }

    private static void push(String namesrv, String topic, String group, ConsumeFromWhere from, CountDownLatch stop) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(group);
        configure(consumer, namesrv, group);
        consumer.setConsumeFromWhere(from);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            print(group, messages);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        try {
            consumer.start();
            OUT.println("started " + group);
            stop.await();
        } finally {
            consumer.shutdown();
        }
    }

    private static void assign(String namesrv, String topic, String group, ConsumeFromWhere from, CountDownLatch stop) throws Exception {
        DefaultLitePullConsumer consumer = new DefaultLitePullConsumer(group);
        configure(consumer, namesrv, group);
        consumer.setConsumeFromWhere(from);
        consumer.setAutoCommitIntervalMillis(PERIOD_MS);
        consumer.start();
        Collection<MessageQueue> assigned = Collections.emptySet();
        do {
            // A group that is down drops out of the route, so the assignment only grows.
            Collection<MessageQueue> queues = orElse(() -> consumer.fetchMessageQueues(topic), assigned);
            if (queues.size() > assigned.size()) {
                consumer.assign(queues);
                if (assigned.isEmpty()) OUT.println("started " + group);
                assigned = queues;
            }
            long untilNanos = System.nanoTime() + PERIOD_MS * 1_000_000L;
            while (!assigned.isEmpty() && System.nanoTime() < untilNanos) print(group, consumer.poll(100));
        } while (!stop.await(10, TimeUnit.MILLISECONDS));
        consumer.shutdown();
    }

    /** Each consumer has its own client instance, so that one that returns has no cached routes or offsets. */
    private static void configure(ClientConfig client, String namesrv, String group) {
        client.setNamesrvAddr(namesrv);
        client.setInstanceName(group + "-" + System.nanoTime());
        client.setPollNameServerInterval(PERIOD_MS);
        client.setHeartbeatBrokerInterval(2 * PERIOD_MS);
        client.setPersistConsumerOffsetInterval(PERIOD_MS);
    }

    private static <T> T orElse(Callable<T> call, T fallback) {
        try {
            return call.call();
        } catch (Exception e) {
            return fallback;
        }
    }

    private static void print(String group, List<MessageExt> messages) {
        for (MessageExt message : messages) {
            String body = new String(message.getBody(), StandardCharsets.ISO_8859_1);
            OUT.println("delivered " + group + " " + message.getBrokerName() + " " + message.getQueueId() + " " + message.getQueueOffset() + " " + body);
        }
    }
}
