package interop;

import java.math.BigInteger;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.MessageQueueSelector;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Uses only the API that all clients since 3.2 have, with their default channel. Arguments: the name server and an existing
 * topic. It prints "sent KIND STATUS", "received BODY RECONSUME_TIMES", "ordered BODY" and "found BODY", and exits once
 * every expected message has arrived. With a count as the third argument, it only reads that many bodies, and prints
 * "digest SHA256" for each.
 */
public class OldClient {
  static final int ORDERED_COUNT = 5;
  /** sync twice, async, one-way and delayed, plus the ordered messages. */
  static CountDownLatch expected = new CountDownLatch(5 + ORDERED_COUNT);
  static final Set<String> seen = ConcurrentHashMap.newKeySet();

  public static void main(String[] args) {
    try {
      if (args.length > 2) {
        digests(args[0], args[1], Integer.parseInt(args[2]));
      } else {
        send(args[0], args[1]);
        consume(args[0], args[1]);
      }
      System.exit(expected.await(120, TimeUnit.SECONDS) ? 0 : 2);
    } catch (Throwable error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  static void send(String namesrv, String topic) throws Exception {
    DefaultMQProducer producer = new DefaultMQProducer(topic + "-producer");
    producer.setNamesrvAddr(namesrv);
    producer.setSendMsgTimeout(30_000);
    producer.start();
    SendResult sync = producer.send(new Message(topic, "A", "key", "sync".getBytes()));
    System.out.println("sent sync " + sync.getSendStatus());
    CountDownLatch answered = new CountDownLatch(1);
    producer.send(new Message(topic, "A", "async".getBytes()), new SendCallback() {
      public void onSuccess(SendResult result) {
        System.out.println("sent async " + result.getSendStatus());
        answered.countDown();
      }

      public void onException(Throwable error) {
        System.out.println("sent async " + error);
        answered.countDown();
      }
    });
    answered.await();
    producer.sendOneway(new Message(topic, "A", "one-way".getBytes()));
    Message delayed = new Message(topic, "A", "delayed".getBytes());
    delayed.setDelayTimeLevel(1);
    System.out.println("sent delayed " + producer.send(delayed).getSendStatus());
    MessageQueueSelector first = (queues, message, key) -> queues.get(0);
    for (int i = 0; i < ORDERED_COUNT; i++) {
      SendResult result = producer.send(new Message(topic, "B", ("step-" + i).getBytes()), first, "key");
      System.out.println("sent ordered " + result.getSendStatus());
    }
    for (MessageExt found : producer.queryMessage(topic, "key", 8, 0, Long.MAX_VALUE).getMessageList()) {
      System.out.println("found " + new String(found.getBody()));
    }
  }

  static void consume(String namesrv, String topic) throws Exception {
    DefaultMQPushConsumer concurrent = consumer(namesrv, topic, "A");
    concurrent.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
      MessageExt message = messages.get(0);
      String body = new String(message.getBody());
      print("received " + body + " " + message.getReconsumeTimes());
      context.setDelayLevelWhenNextConsume(1);
      boolean fails = body.equals("sync") && message.getReconsumeTimes() == 0;
      return fails ? ConsumeConcurrentlyStatus.RECONSUME_LATER : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });
    concurrent.start();
    DefaultMQPushConsumer orderly = consumer(namesrv, topic, "B");
    orderly.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
      print("ordered " + new String(messages.get(0).getBody()));
      return ConsumeOrderlyStatus.SUCCESS;
    });
    orderly.start();
  }

  static void digests(String namesrv, String topic, int count) throws Exception {
    expected = new CountDownLatch(count);
    DefaultMQPushConsumer consumer = consumer(namesrv, topic, "all");
    consumer.subscribe(topic, "*");
    consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
      try {
        byte[] digest = MessageDigest.getInstance("SHA-256").digest(messages.get(0).getBody());
        print(String.format("digest %064x", new BigInteger(1, digest)));
        return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
      } catch (NoSuchAlgorithmException error) {
        throw new IllegalStateException(error);
      }
    });
    consumer.start();
  }

  static DefaultMQPushConsumer consumer(String namesrv, String topic, String tag) throws Exception {
    DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(topic + "-" + tag);
    consumer.setNamesrvAddr(namesrv);
    consumer.setInstanceName(tag);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.subscribe(topic, tag);
    return consumer;
  }

  static void print(String line) {
    if (!seen.add(line)) return;
    System.out.println(line);
    expected.countDown();
  }
}
