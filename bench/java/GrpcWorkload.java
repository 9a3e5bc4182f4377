import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientConfigurationBuilder;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;

/** The rows of the workload matrix that use RocketMQ's gRPC SDK. Its default options include TLS. */
public final class GrpcWorkload extends Workload {
    /** The default of 3 s can expire while a new JVM connects. */
    private static final Duration REQUEST_TIMEOUT = Duration.ofSeconds(10);
    private static final int RECEIVERS = 8;
    private static final int RECEIVE_MESSAGES = 32;
    private static final Duration AWAIT = Duration.ofSeconds(5);
    private static final Duration INVISIBLE = Duration.ofSeconds(30);

    private final ClientServiceProvider provider = ClientServiceProvider.loadService();
    private Producer[] producers;
    private String topic;
    private boolean isFifo;
    private volatile boolean isClosed;

    public static void main(String[] args) {
        serve(GrpcWorkload::new);
    }

    @Override void open() throws Exception {
        topic = topic(0);
        isFifo = text("kind").equals("grpc-fifo");
        List<ClientConfiguration> configurations = new ArrayList<>();
        for (String address : text("address").split(",")) configurations.add(configurationOf(address));
        for (ClientConfiguration configuration : configurations) startConsumer(configuration);
        producers = new Producer[number("producers") * configurations.size()];
        inParallel(producers.length, producers.length, index -> producers[index] = provider.newProducerBuilder()
            .setClientConfiguration(configurations.get(index % configurations.size()))
            .setTopics(topic)
            .build());
        clients.addAll(List.of(producers));
    }

    private ClientConfiguration configurationOf(String address) {
        ClientConfigurationBuilder builder =
            ClientConfiguration.newBuilder().setEndpoints(address).setRequestTimeout(REQUEST_TIMEOUT);
        if (text("accessKey") != null)
            builder.setCredentialProvider(new StaticSessionCredentialsProvider(text("accessKey"), text("secretKey")));
        return builder.build();
    }

    private void startConsumer(ClientConfiguration configuration) throws Exception {
        Map<String, FilterExpression> subscriptions = Map.of(topic, new FilterExpression(TAG));
        if (text("kind").equals("grpc-simple")) {
            SimpleConsumer consumer = provider.newSimpleConsumerBuilder()
                .setClientConfiguration(configuration)
                .setConsumerGroup(group(0))
                .setSubscriptionExpressions(subscriptions)
                .setAwaitDuration(AWAIT)
                .build();
            clients.add(() -> {
                isClosed = true;
                consumer.close();
            });
            for (int thread = 0; thread < RECEIVERS; thread++) new Thread(() -> receive(consumer)).start();
        } else {
            clients.add(provider.newPushConsumerBuilder()
                .setClientConfiguration(configuration)
                .setConsumerGroup(group(0))
                .setSubscriptionExpressions(subscriptions)
                .setMessageListener(message -> {
                    handled(0, message.getBody());
                    return ConsumeResult.SUCCESS;
                })
                .build());
        }
    }

    /** Receives a batch, and waits for its acknowledgements before the next. */
    private void receive(SimpleConsumer consumer) {
        while (!isClosed) {
            try {
                List<CompletableFuture<Void>> acknowledgements = new ArrayList<>();
                for (MessageView message : consumer.receive(RECEIVE_MESSAGES, INVISIBLE)) {
                    handled(0, message.getBody());
                    acknowledgements.add(consumer.ackAsync(message));
                }
                acknowledgements.forEach(CompletableFuture::join);
            } catch (Exception e) {
                // The effect of a failure shows in the results, as a lower rate or as duplicates.
                if (!isClosed) System.err.println("a receive or acknowledgement failed: " + e);
            }
        }
    }

    /** The SDK chooses the queues, in turn or by a hash. */
    @Override int probesPerTopic() {
        return 8 * number("queues");
    }

    @Override void sendProbe(String name, int index, byte[] body) throws Exception {
        send(index, index, body);
    }

    @Override void send(int sender, int sequence, byte[] body) throws Exception {
        MessageBuilder message = provider.newMessageBuilder().setTopic(topic).setTag(TAG).setKeys("order-" + sequence);
        if (isFifo) message.setMessageGroup("customer-" + sequence % ORDER_KEYS);
        producers[sender % producers.length].send(message.setBody(body).build());
    }
}
