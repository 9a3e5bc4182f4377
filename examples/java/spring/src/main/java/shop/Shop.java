package shop;

import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.messaging.MessagingException;
import org.springframework.stereotype.Component;

@SpringBootApplication
public class Shop {
  static final Set<String> unbilled = ConcurrentHashMap.newKeySet();

  public static void main(String[] args) throws Exception {
    try (var context = SpringApplication.run(Shop.class, args)) {
      RocketMQTemplate template = context.getBean(RocketMQTemplate.class);
      int count = context.getEnvironment().getProperty("SHOP_ORDERS", Integer.class, 3);
      for (int placed = 0; placed < count; placed++) placeOrder(template);
      awaitOrders();
    }
  }

  static void placeOrder(RocketMQTemplate template) throws Exception {
    String order = "spring-" + UUID.randomUUID();
    unbilled.add(order);
    int failures = 0;
    for (boolean isSent = false; !isSent; Thread.sleep(1000)) {
      try {
        template.syncSend("orders", order);
        System.out.println("sent " + order);
        isSent = true;
      } catch (MessagingException e) {
        if (++failures == 60) throw e;
        System.out.println("will retry " + order + ": " + e);
      }
    }
  }

  static void awaitOrders() throws InterruptedException {
    for (int seconds = 0; seconds < 60 && !unbilled.isEmpty(); seconds++) Thread.sleep(1000);
    if (!unbilled.isEmpty()) throw new IllegalStateException("not received in 60 s: " + unbilled);
  }

  @Component
  @RocketMQMessageListener(
      topic = "orders", consumerGroup = "shop-billing", tlsEnable = "${tls.enable:false}")
  public static class Billing implements RocketMQListener<String> {
    public void onMessage(String order) {
      System.out.println("received " + order);
      unbilled.remove(order);
    }
  }
}
