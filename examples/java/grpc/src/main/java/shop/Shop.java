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
        .setEndpoints(env.getOrDefault("ROCKETMQ_ENDPOINTS", "127.0.0.1:8084"))
        .enableSsl(Boolean.getBoolean("tls.enable"));
    if (env.containsKey("SHOP_USER")) {
      String password = Objects.requireNonNull(env.get("SHOP_PASSWORD"), "SHOP_PASSWORD is not set");
      builder.setCredentialProvider(new StaticSessionCredentialsProvider(env.get("SHOP_USER"), password));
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
      awaitOrders();
      System.out.println("closing: the SDK waits up to 30 s for its open long polls");
    }
  }

  static void placeOrder(Producer producer) throws Exception {
    String order = "grpc-" + UUID.randomUUID();
    unbilled.add(order);
    Message message = sdk.newMessageBuilder().setTopic("orders").setBody(order.getBytes(UTF_8)).build();
    int failures = 0;
    for (boolean isSent = false; !isSent; Thread.sleep(1000)) {
      try {
        producer.send(message);
        System.out.println("sent " + order);
        isSent = true;
      } catch (ClientException | RuntimeException e) {
        // The SDK reports a failed connection as an unchecked exception.
        if (++failures == 60) throw e;
        System.out.println("will retry " + order + ": " + e);
      }
    }
  }

  static void awaitOrders() throws InterruptedException {
    for (int seconds = 0; seconds < 60 && !unbilled.isEmpty(); seconds++) Thread.sleep(1000);
    if (!unbilled.isEmpty()) throw new IllegalStateException("not received in 60 s: " + unbilled);
  }
}
