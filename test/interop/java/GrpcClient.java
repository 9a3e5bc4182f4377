import java.io.PrintStream;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientConfigurationBuilder;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.MessageListener;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.SendReceipt;
import org.apache.rocketmq.client.apis.producer.Transaction;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;

/**
 * A RocketMQ 5 gRPC application: {@code GrpcClient ENDPOINT STEM COUNT [USER PASSWORD]}. The topics and groups
 * {@code STEM-normal}, {@code -fifo}, {@code -delay} and {@code -transaction} must exist.
 *
 * Output: one line per event: {@code received BODY TAG KEY ATTEMPT}, {@code ordered SHARD STEP},
 * {@code delayed MS}, {@code recalled}, {@code settled BODY}, {@code checked BODY}, {@code simple BODY ATTEMPT}.
 */
public final class GrpcClient {
    private static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    private static final Duration PATIENCE = Duration.ofSeconds(100);
    private final PrintStream out = System.out;
    private final ClientConfiguration configuration;
    private final String stem;
    private final int count;

    private GrpcClient(String... args) {
        ClientConfigurationBuilder builder = ClientConfiguration.newBuilder().setEndpoints(args[0]);
        if (args.length > 3) builder.setCredentialProvider(new StaticSessionCredentialsProvider(args[3], args[4]));
        this.configuration = builder.build();
        this.stem = args[1];
        this.count = Integer.parseInt(args[2]);
    }

    public static void main(String[] args) throws Exception {
        GrpcClient program = new GrpcClient(args);
        System.setOut(System.err);
        program.run();
        program.out.flush();
        System.exit(0);
    }

    private void run() throws Exception {
        try (Producer producer = PROVIDER.newProducerBuilder()
            .setClientConfiguration(configuration)
            .setTopics(topic("normal"), topic("fifo"), topic("delay"), topic("transaction"))
            .setTransactionChecker(message -> {
                emit("checked", body(message));
                return TransactionResolution.COMMIT;
            })
            .build()) {
            normal(producer);
            ordered(producer);
            delayed(producer);
            transactions(producer);
        }
    }

    /** Normal messages with tags and keys. Covers redelivery after a failure and after a change of the invisible time. */
    private void normal(Producer producer) throws Exception {
        for (int at = 0; at < count; at++) {
            producer.send(message("normal", "normal-" + at).setTag(at % 2 == 0 ? "even" : "odd").setKeys("key-" + at).build());
        }
        ConcurrentHashMap<String, Boolean> taken = new ConcurrentHashMap<>();
        consumer("normal", FilterExpression.SUB_ALL, message -> {
            String body = body(message);
            if (body.equals("normal-3") && message.getDeliveryAttempt() == 1) return ConsumeResult.FAILURE;
            emit("received", body, message.getTag().orElse("-"), message.getKeys().iterator().next(), message.getDeliveryAttempt());
            taken.put(body, true);
            return ConsumeResult.SUCCESS;
        });
        until("all messages", () -> taken.size() == count);
        try (SimpleConsumer simple = PROVIDER.newSimpleConsumerBuilder()
            .setClientConfiguration(configuration)
            .setConsumerGroup(topic("simple"))
            .setAwaitDuration(Duration.ofSeconds(5))
            .setSubscriptionExpressions(Collections.singletonMap(topic("normal"), new FilterExpression("even")))
            .build()) {
            ConcurrentHashMap<String, Boolean> acknowledged = new ConcurrentHashMap<>();
            long deadline = System.nanoTime() + PATIENCE.toNanos();
            while (acknowledged.size() < (count + 1) / 2) {
                if (System.nanoTime() > deadline) throw new IllegalStateException("a simple consumer got " + acknowledged.keySet());
                List<MessageView> found = simple.receive(16, Duration.ofSeconds(20));
                for (MessageView message : found) {
                    if (body(message).equals("normal-4") && message.getDeliveryAttempt() == 1) {
                        simple.changeInvisibleDuration(message, Duration.ofSeconds(10));
                        continue;
                    }
                    simple.ack(message);
                    emit("simple", body(message), message.getDeliveryAttempt());
                    acknowledged.put(body(message), true);
                }
            }
        }
    }

    /** Three FIFO message groups. */
    private void ordered(Producer producer) throws Exception {
        for (int at = 0; at < count; at++) {
            producer.send(message("fifo", "shard" + at % 3 + " " + at / 3).setMessageGroup("shard" + at % 3).build());
        }
        ConcurrentHashMap<String, Boolean> taken = new ConcurrentHashMap<>();
        consumer("fifo", FilterExpression.SUB_ALL, message -> {
            emit("ordered", body(message));
            taken.put(body(message), true);
            return ConsumeResult.SUCCESS;
        });
        until("all ordered messages", () -> taken.size() == count);
    }

    /** One delayed message that is delivered and one that is recalled. */
    private void delayed(Producer producer) throws Exception {
        ConcurrentHashMap<String, Boolean> taken = new ConcurrentHashMap<>();
        long due = System.currentTimeMillis() + 10_000;
        SendReceipt receipt = producer.send(message("delay", "recalled").setDeliveryTimestamp(due).build());
        producer.recallMessage(topic("delay"), receipt.getRecallHandle());
        producer.send(message("delay", "delayed").setDeliveryTimestamp(due + 1_000).build());
        consumer("delay", FilterExpression.SUB_ALL, message -> {
            emit(body(message), System.currentTimeMillis() - due - 1_000);
            taken.put(body(message), true);
            return ConsumeResult.SUCCESS;
        });
        until("the delayed message", () -> taken.containsKey("delayed"));
    }

    /** A committed, a rolled back and an unfinished transaction. The last is resolved by a check-back through the proxy. */
    private void transactions(Producer producer) throws Exception {
        Transaction committed = producer.beginTransaction();
        producer.send(message("transaction", "committed").build(), committed);
        committed.commit();
        Transaction rolledBack = producer.beginTransaction();
        producer.send(message("transaction", "rolled-back").build(), rolledBack);
        rolledBack.rollback();
        producer.send(message("transaction", "forgotten").build(), producer.beginTransaction());
        ConcurrentHashMap<String, Boolean> taken = new ConcurrentHashMap<>();
        consumer("transaction", FilterExpression.SUB_ALL, message -> {
            emit("settled", body(message));
            taken.put(body(message), true);
            return ConsumeResult.SUCCESS;
        });
        until("both transactions", () -> taken.size() == 2);
    }

    /** The consumer is not closed, because closing waits for its long polls. */
    private void consumer(String name, FilterExpression filter, MessageListener listener) throws Exception {
        PROVIDER.newPushConsumerBuilder()
            .setClientConfiguration(configuration)
            .setConsumerGroup(topic(name))
            .setSubscriptionExpressions(Collections.singletonMap(topic(name), filter))
            .setMessageListener(listener)
            .build();
    }

    private String topic(String name) {
        return stem + "-" + name;
    }

    private MessageBuilder message(String topic, String body) {
        return PROVIDER.newMessageBuilder().setTopic(topic(topic)).setBody(body.getBytes(StandardCharsets.UTF_8));
    }

    private static String body(MessageView message) {
        ByteBuffer body = message.getBody();
        return StandardCharsets.UTF_8.decode(body.duplicate()).toString();
    }

    private synchronized void emit(Object... words) {
        StringBuilder line = new StringBuilder();
        for (Object word : words) line.append(line.length() == 0 ? "" : " ").append(word);
        out.println(line);
        out.flush();
    }

    private static void until(String what, BooleanSupplier holds) throws Exception {
        long deadline = System.nanoTime() + PATIENCE.toNanos();
        while (!holds.getAsBoolean()) {
            if (System.nanoTime() > deadline) throw new IllegalStateException("waited in vain for " + what);
            Thread.sleep(50);
        }
    }
}
