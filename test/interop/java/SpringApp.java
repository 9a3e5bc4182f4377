package interop;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.spring.annotation.ConsumeMode;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.annotation.RocketMQTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionState;
import org.apache.rocketmq.spring.core.RocketMQReplyListener;
import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;
import org.springframework.stereotype.Component;

/**
 * A typical rocketmq-spring application. It sends one message of each kind, prints "sent KIND STATUS" for each send and
 * "received BODY" or "ordered BODY" for each delivery, and exits once every expected message has arrived.
 * The property app.prefix is the prefix of its topics and groups.
 */
@SpringBootApplication
public class SpringApp {
  static final int ORDERED_COUNT = 10;
  /** sync, async, delay-level, timer and commit, plus the ordered messages. */
  static final CountDownLatch expected = new CountDownLatch(5 + ORDERED_COUNT);
  static final Set<String> seen = ConcurrentHashMap.newKeySet();

  public static void main(String[] args) {
    try {
      var context = SpringApplication.run(SpringApp.class, args);
      send(context.getBean(RocketMQTemplate.class), context.getEnvironment().getProperty("app.prefix"));
      System.exit(expected.await(90, TimeUnit.SECONDS) ? 0 : 2);
    } catch (Throwable error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  static void send(RocketMQTemplate template, String prefix) throws Exception {
    String events = prefix + "-events:created";
    report("rollback", template.sendMessageInTransaction(events, message("rollback"), false));
    report("commit", template.sendMessageInTransaction(events, message("commit"), true));
    report("sync", template.syncSend(events, "sync"));
    report("other-tag", template.syncSend(prefix + "-events:deleted", "other-tag"));

    var async = new CompletableFuture<SendResult>();
    template.asyncSend(events, "async", new SendCallback() {
      public void onSuccess(SendResult result) { async.complete(result); }
      public void onException(Throwable error) { async.completeExceptionally(error); }
    });
    report("async", async.get());

    report("delay-level", template.syncSend(events, message("delay-level"), 30_000, 1));
    report("timer", template.syncSendDelayTimeSeconds(events, "timer", 2));
    for (int i = 0; i < ORDERED_COUNT; i++) {
      report("ordered", template.syncSendOrderly(prefix + "-ordered", "step-" + i, "order-1"));
    }
    String reply = template.sendAndReceive(prefix + "-requests", "ping", String.class, 60_000);
    System.out.println("reply " + reply);
  }

  static Message<String> message(String body) {
    return MessageBuilder.withPayload(body).build();
  }

  static void report(String kind, SendResult result) {
    System.out.println("sent " + kind + " " + result.getSendStatus());
  }

  static void delivered(String label, String body) {
    if (!seen.add(body)) return;
    System.out.println(label + " " + body);
    expected.countDown();
  }

  @Component
  @RocketMQMessageListener(topic = "${app.prefix}-events", selectorExpression = "created", consumerGroup = "${app.prefix}-events")
  public static class Events implements RocketMQListener<String> {
    public void onMessage(String body) { delivered("received", body); }
  }

  @Component
  @RocketMQMessageListener(topic = "${app.prefix}-ordered", consumerGroup = "${app.prefix}-ordered", consumeMode = ConsumeMode.ORDERLY)
  public static class Ordered implements RocketMQListener<String> {
    public void onMessage(String body) { delivered("ordered", body); }
  }

  @Component
  @RocketMQMessageListener(topic = "${app.prefix}-requests", consumerGroup = "${app.prefix}-requests")
  public static class Requests implements RocketMQReplyListener<String, String> {
    public String onMessage(String body) { return body + "-pong"; }
  }

  @RocketMQTransactionListener
  public static class Transactions implements RocketMQLocalTransactionListener {
    public RocketMQLocalTransactionState executeLocalTransaction(Message message, Object commit) {
      return (Boolean) commit ? RocketMQLocalTransactionState.COMMIT : RocketMQLocalTransactionState.ROLLBACK;
    }

    public RocketMQLocalTransactionState checkLocalTransaction(Message message) {
      return RocketMQLocalTransactionState.UNKNOWN;
    }
  }
}
