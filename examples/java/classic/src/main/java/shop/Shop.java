package shop;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.exception.*;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.remoting.exception.RemotingException;

public class Shop {
  static final Set<String> unbilled = ConcurrentHashMap.newKeySet();

  public static void main(String[] args) throws Exception {
    Map<String, String> env = System.getenv();
    String namesrv = env.getOrDefault("NAMESRV_ADDR", "127.0.0.1:9876");
    RPCHook user = null;
    if (env.containsKey("SHOP_USER")) {
      String password = Objects.requireNonNull(env.get("SHOP_PASSWORD"), "SHOP_PASSWORD is not set");
      user = new AclClientRPCHook(new SessionCredentials(env.get("SHOP_USER"), password));
    }

    DefaultMQProducer producer = new DefaultMQProducer("shop-checkout", user);
    producer.setNamesrvAddr(namesrv);

    DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("shop-billing", user);
    consumer.setNamesrvAddr(namesrv);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.subscribe("orders", "*");
    consumer.registerMessageListener((MessageListenerConcurrently) (batch, context) -> {
      for (MessageExt message : batch) {
        String order = new String(message.getBody(), UTF_8);
        System.out.println("received " + order);
        unbilled.remove(order);
      }
      return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });

    int count = Integer.parseInt(env.getOrDefault("SHOP_ORDERS", "3"));
    try {
      producer.start();
      // This send creates a missing topic, which a running consumer would find only after 30 s.
      placeOrder(producer);
      consumer.start();
      for (int placed = 1; placed < count; placed++) placeOrder(producer);
      awaitOrders();
    } finally {
      consumer.shutdown();
      producer.shutdown();
    }
  }

  static void placeOrder(DefaultMQProducer producer) throws Exception {
    String order = "classic-" + UUID.randomUUID();
    unbilled.add(order);
    int failures = 0;
    for (boolean isSent = false; !isSent; Thread.sleep(1000)) {
      try {
        producer.send(new Message("orders", order.getBytes(UTF_8)));
        System.out.println("sent " + order);
        isSent = true;
      } catch (MQClientException | MQBrokerException | RemotingException | IllegalStateException e) {
        // The last of these means that no name server has answered.
        if (++failures == 60) throw e;
        System.out.println("will retry " + order + ": " + e + ", caused by " + e.getCause());
      }
    }
  }

  static void awaitOrders() throws InterruptedException {
    for (int seconds = 0; seconds < 60 && !unbilled.isEmpty(); seconds++) Thread.sleep(1000);
    if (!unbilled.isEmpty()) throw new IllegalStateException("not received in 60 s: " + unbilled);
  }
}
