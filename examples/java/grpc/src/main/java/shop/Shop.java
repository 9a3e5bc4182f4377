package shop;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.producer.Producer;

public class Shop {
  static final ClientServiceProvider sdk = ClientServiceProvider.loadService();
  static final Set<String> unbilled = ConcurrentHashMap.newKeySet();

  public static void main(String[] args) throws Exception {
    Map<String, String> env = System.getenv();
    ClientConfigurationBuilder builder = ClientConfiguration.newBuilder()
        .setEndpoints(env.getOrDefault("GRPC_ENDPOINTS", "127.0.0.1:8081"))
        .enableSsl(Boolean.getBoolean("tls.enable"));
    if (env.containsKey("SHOP_USER")) {
      builder.setCredentialProvider(
          new StaticSessionCredentialsProvider(env.get("SHOP_USER"), env.get("SHOP_PASSWORD")));
    }
    ClientConfiguration configuration = builder.build();

    // The topic must exist, because a gRPC client does not create it.
    try (Producer producer = sdk.newProducerBuilder()
            .setClientConfiguration(configuration)
            .setTopics("orders")
            .build();
        PushConsumer consumer = sdk.newPushConsumerBuilder()
            .setClientConfiguration(configuration)
            .setConsumerGroup("shop-billing")
            .setSubscriptionExpressions(Map.of("orders", FilterExpression.SUB_ALL))
            .setMessageListener(message -> {
              String order = UTF_8.decode(message.getBody()).toString();
              System.out.println("received " + order);
              unbilled.remove(order);
              return ConsumeResult.SUCCESS;
            })
            .build()) {
      int count = Integer.parseInt(env.getOrDefault("SHOP_ORDERS", "3"));
      for (int placed = 0; placed < count; placed++) placeOrder(producer);
      while (!unbilled.isEmpty()) Thread.sleep(100);
    }
  }

  static void placeOrder(Producer producer) throws InterruptedException {
    String order = "grpc-" + UUID.randomUUID();
    unbilled.add(order);
    Message message = sdk.newMessageBuilder().setTopic("orders").setBody(order.getBytes(UTF_8)).build();
    for (boolean isSent = false; !isSent; Thread.sleep(1000)) {
      try {
        producer.send(message);
        System.out.println("sent " + order);
        isSent = true;
      } catch (ClientException | RuntimeException e) {
        // The SDK reports a failed connection as an unchecked exception.
        System.out.println("will retry " + order + ": " + e);
      }
    }
  }
}
