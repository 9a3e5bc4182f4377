import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Collections;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.producer.Producer;

/** {@code FailoverLoad} for the gRPC SDK with default settings, on a FIFO topic. The first argument is its endpoints. */
public final class GrpcFailoverLoad {
    private static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    private static final PrintStream OUT = System.out;
    private static volatile boolean sending = true;

    public static void main(String[] args) throws Exception {
        System.setOut(System.err);
        String topic = args[1];
        var builder = ClientConfiguration.newBuilder().setEndpoints(args[0]);
        if (args.length > 4) builder.setCredentialProvider(new StaticSessionCredentialsProvider(args[4], args[5]));
        ClientConfiguration configuration = builder.build();
        retried(() -> PROVIDER.newPushConsumerBuilder()
            .setClientConfiguration(configuration)
            .setConsumerGroup(topic)
            .setSubscriptionExpressions(Collections.singletonMap(topic, FilterExpression.SUB_ALL))
            .setMessageListener(message -> {
                OUT.println("received " + StandardCharsets.UTF_8.decode(message.getBody().duplicate()));
                return ConsumeResult.SUCCESS;
            })
            .build());
        Producer producer = retried(() -> PROVIDER.newProducerBuilder().setClientConfiguration(configuration).setTopics(topic).build());
        for (int at = 0; at < Integer.parseInt(args[2]); at++) {
            int key = at;
            new Thread(() -> sendAll(producer, topic, key, Long.parseLong(args[3]))).start();
        }
        System.in.read();
        sending = false;
    }

    /** The first request of a cold JVM can time out, and the balancer may not have marked a server as up yet. */
    private static <T> T retried(java.util.concurrent.Callable<T> step) throws InterruptedException {
        for (;; Thread.sleep(500)) {
            try {
                return step.call();
            } catch (Exception e) {
                System.err.println("start-up failed: " + e);
            }
        }
    }

    private static void sendAll(Producer producer, String topic, int key, long pauseMs) {
        for (long sequence = 0; sending; java.util.concurrent.locks.LockSupport.parkNanos(pauseMs * 1_000_000)) {
            String body = key + " " + sequence;
            try {
                producer.send(PROVIDER.newMessageBuilder().setTopic(topic).setMessageGroup("key" + key).setBody(body.getBytes()).build());
                OUT.println("acknowledged " + body);
                sequence++;
            } catch (Exception e) {
                OUT.println("failed " + body);
                System.err.println(java.time.Instant.now() + " " + e + " " + e.getCause());
            }
        }
    }
}
