import java.time.Duration;
import java.util.Collections;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.producer.Producer;

/**
 * Load generator for the RocketMQ 5 Java SDK: {@code GrpcLoad ENDPOINT TOPIC WARM_SECONDS SECONDS}. Sends 1 KiB messages,
 * then receives and acknowledges them. Prints {@code SENDS_PER_SECOND ACKS_PER_SECOND FAILURES}.
 */
public final class GrpcLoad {
    private static final int SENDS_IN_FLIGHT = 256;
    private static final int RECEIVES_IN_FLIGHT = 8;
    private static final AtomicLong FAILURES = new AtomicLong();

    public static void main(String[] args) throws Exception {
        ClientServiceProvider provider = ClientServiceProvider.loadService();
        ClientConfiguration configuration = ClientConfiguration.newBuilder().setEndpoints(args[0]).build();
        String topic = args[1];
        long warmMs = 1_000L * Integer.parseInt(args[2]), measuredMs = 1_000L * Integer.parseInt(args[3]);

        Producer producer = provider.newProducerBuilder().setClientConfiguration(configuration).setTopics(topic).build();
        Message message = provider.newMessageBuilder().setTopic(topic).setBody(new byte[1024]).build();
        AtomicLong sent = new AtomicLong(), acknowledged = new AtomicLong();
        Operation send = () -> producer.sendAsync(message).thenRun(sent::incrementAndGet);
        run(send, SENDS_IN_FLIGHT, warmMs, sent, Long.MAX_VALUE);
        double sendRate = run(send, SENDS_IN_FLIGHT, measuredMs, sent, Long.MAX_VALUE);

        SimpleConsumer consumer = provider.newSimpleConsumerBuilder()
            .setClientConfiguration(configuration)
            .setConsumerGroup(topic + "-group")
            .setAwaitDuration(Duration.ofSeconds(5))
            .setSubscriptionExpressions(Collections.singletonMap(topic, FilterExpression.SUB_ALL))
            .build();
        Operation receive = () -> consumer.receiveAsync(32, Duration.ofSeconds(60)).thenCompose(found ->
            CompletableFuture.allOf(found.stream()
                .map(one -> consumer.ackAsync(one).thenRun(acknowledged::incrementAndGet))
                .toArray(CompletableFuture[]::new)));
        // Both phases end before the backlog does, so that no receive waits for messages.
        run(receive, RECEIVES_IN_FLIGHT, warmMs, acknowledged, sent.get() / 2);
        double ackRate = run(receive, RECEIVES_IN_FLIGHT, measuredMs, acknowledged, sent.get() * 9 / 10);

        System.out.println("\n" + sendRate + " " + ackRate + " " + FAILURES.get());
        Runtime.getRuntime().halt(0);
    }

    private interface Operation {
        CompletableFuture<?> start();
    }

    /** Repeats the operation until the time is up or the counter reaches the limit. Returns its increase per second. */
    private static double run(Operation operation, int inFlight, long durationMs, AtomicLong counter, long limit)
        throws InterruptedException {
        Semaphore slots = new Semaphore(inFlight);
        long before = counter.get(), startNanos = System.nanoTime();
        while (System.nanoTime() - startNanos < durationMs * 1_000_000 && counter.get() < limit) {
            slots.acquire();
            operation.start().whenComplete((result, error) -> {
                if (error != null) FAILURES.incrementAndGet();
                slots.release();
            });
        }
        double rate = (counter.get() - before) * 1e9 / (System.nanoTime() - startNanos);
        slots.acquire(inFlight);
        return rate;
    }
}
