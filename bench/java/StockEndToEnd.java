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
    private final DefaultMQProducer producer;
    private DefaultMQPushConsumer consumer;
    private String topic;

    public static void main(String[] args) throws Exception {
        new StockEndToEnd(args[0]).serve();
    }

    private StockEndToEnd(String namesrv) throws Exception {
        producer = StockLoad.startProducer(namesrv);
    }

    @Override void open(String name, String mode) throws Exception {
        if (consumer != null) consumer.shutdown();
        topic = name;
        StockLoad.makeTopic(producer, topic);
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
