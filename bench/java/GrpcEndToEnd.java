import java.time.Duration;
import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.PushConsumer;
import org.apache.rocketmq.client.apis.producer.Producer;

/** End-to-end load for RocketMQ's gRPC SDK: a producer and a push consumer with default options, which include TLS. */
public final class GrpcEndToEnd extends EndToEnd {
    private static final Duration REQUEST_TIMEOUT = Duration.ofSeconds(10);

    private final ClientServiceProvider provider = ClientServiceProvider.loadService();
    private Producer producer;
    private PushConsumer consumer;
    private String topic;

    public static void main(String[] args) {
        new GrpcEndToEnd().serve();
    }

    @Override void open(String name, String mode, String endpoints) throws Exception {
        topic = name;
        ClientConfiguration configuration =
            ClientConfiguration.newBuilder().setEndpoints(endpoints).setRequestTimeout(REQUEST_TIMEOUT).build();
        consumer = provider.newPushConsumerBuilder()
            .setClientConfiguration(configuration)
            .setConsumerGroup(topic)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL))
            .setMessageListener(message -> {
                received(message.getBody());
                return ConsumeResult.SUCCESS;
            })
            .build();
        producer = provider.newProducerBuilder().setClientConfiguration(configuration).setTopics(topic).build();
    }

    @Override void close() throws Exception {
        producer.close();
        consumer.close();
    }

    @Override void send(byte[] body) {
        producer.sendAsync(provider.newMessageBuilder().setTopic(topic).setBody(body).build())
            .whenComplete((receipt, error) -> sent(error));
    }
}
