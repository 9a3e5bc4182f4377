import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** End-to-end load for the stock RocketMQ client. */
public final class StockEndToEnd extends EndToEnd {
    private static final long READY_WITHIN_MS = 120_000;
    private static final int SEND_TIMEOUT_MS = 10_000;

    private final DefaultMQProducer producer;
    private DefaultMQPushConsumer consumer;
    private String topic;

    public static void main(String[] args) throws Exception {
        new StockEndToEnd(args[0]).serve();
    }

    private StockEndToEnd(String namesrv) throws Exception {
        producer = new DefaultMQProducer("stock_load");
        producer.setNamesrvAddr(namesrv);
        producer.setCompressMsgBodyOverHowmuch(Integer.MAX_VALUE);
        producer.setSendMsgTimeout(SEND_TIMEOUT_MS);
        producer.start();
    }

    @Override void open(String name, String mode) throws Exception {
        if (consumer != null) consumer.shutdown();
        topic = name;
        makeTopic();
        awaitRoute();
        consumer = new DefaultMQPushConsumer(topic);
        consumer.setNamesrvAddr(producer.getNamesrvAddr());
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setConsumeMessageBatchMaxSize(32);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (MessageExt message : messages) received(message.getBody());
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
    }

    /** The first send creates the topic. A broker that has just started may reject a few attempts. */
    private void makeTopic() throws Exception {
        long end = System.currentTimeMillis() + READY_WITHIN_MS;
        for (;;) {
            try {
                if (producer.send(new Message(topic, new byte[1])).getSendStatus() == SendStatus.SEND_OK) return;
            } catch (Exception e) {
                if (System.currentTimeMillis() > end) throw e;
            }
            if (System.currentTimeMillis() > end) throw new IllegalStateException("no send was acknowledged with SEND_OK");
            Thread.sleep(200);
        }
    }

    /** The route appears a moment after the send that creates the topic. A consumer that misses it waits for 30 s. */
    private void awaitRoute() throws InterruptedException {
        for (;; Thread.sleep(100)) {
            try {
                producer.fetchPublishMessageQueues(topic);
                return;
            } catch (MQClientException e) {
                // Retry; the caller enforces a timeout.
            }
        }
    }

    @Override void send(byte[] body) throws Exception {
        producer.send(new Message(topic, body), new SendCallback() {
            @Override public void onSuccess(SendResult result) {
                sent(result.getSendStatus() == SendStatus.SEND_OK);
            }

            @Override public void onException(Throwable e) {
                sent(false);
            }
        });
    }
}
