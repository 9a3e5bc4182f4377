import java.nio.charset.StandardCharsets;
import java.util.Collections;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.java.impl.producer.SendReceiptImpl;

/** A {@link KeyedLoad} with the gRPC SDK for Java and its default settings, on a FIFO topic. */
public final class GrpcLoad {
    private static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();

    public static void main(String[] args) throws Exception {
        KeyedLoad load = new KeyedLoad();
        var builder = ClientConfiguration.newBuilder().setEndpoints(load.address);
        if (load.username != null) builder.setCredentialProvider(new StaticSessionCredentialsProvider(load.username, load.password));
        ClientConfiguration configuration = builder.build();
        KeyedLoad.retried(() -> PROVIDER.newPushConsumerBuilder()
            .setClientConfiguration(configuration)
            .setConsumerGroup(load.topic)
            .setSubscriptionExpressions(Collections.singletonMap(load.topic, FilterExpression.SUB_ALL))
            .setMessageListener(message -> {
                load.delivered(StandardCharsets.UTF_8.decode(message.getBody().duplicate()).toString());
                return ConsumeResult.SUCCESS;
            })
            .build());
        Producer producer =
            KeyedLoad.retried(() -> PROVIDER.newProducerBuilder().setClientConfiguration(configuration).setTopics(load.topic).build());
        load.run((key, body) -> {
            SendReceiptImpl receipt = (SendReceiptImpl) producer.send(
                PROVIDER.newMessageBuilder().setTopic(load.topic).setMessageGroup("key" + key).setBody(body.getBytes()).build());
            return receipt.getOffset();
        });
    }
}
