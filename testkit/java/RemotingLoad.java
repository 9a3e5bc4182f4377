import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.RPCHook;

/** A {@link KeyedLoad} with the stock Java client and an orderly consumer. */
public final class RemotingLoad {
    public static void main(String[] args) throws Exception {
        KeyedLoad load = new KeyedLoad();
        RPCHook credentials = load.username == null ? null : new AclClientRPCHook(new SessionCredentials(load.username, load.password));
        DefaultMQProducer producer = new DefaultMQProducer(load.topic + "-producer", credentials);
        int pollNamesrvMs = Integer.getInteger("load.pollNamesrvMs", producer.getPollNameServerInterval());
        producer.setNamesrvAddr(load.address);
        producer.setPollNameServerInterval(pollNamesrvMs);
        producer.start();
        KeyedLoad.retried(() -> producer.fetchPublishMessageQueues(load.topic));
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(load.topic, credentials);
        consumer.setNamesrvAddr(load.address);
        consumer.setPollNameServerInterval(pollNamesrvMs);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(load.topic, "*");
        consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            for (MessageExt message : messages) load.delivered(new String(message.getBody()));
            return ConsumeOrderlyStatus.SUCCESS;
        });
        if (!Boolean.getBoolean("load.isProducerOnly")) consumer.start();
        boolean hashesKeys = Boolean.getBoolean("load.hashesKeys");
        load.run((key, body) -> {
            Message message = new Message(load.topic, body.getBytes());
            SendResult result = hashesKeys ? producer.send(message, new SelectMessageQueueByHash(), key) : producer.send(message);
            if (result.getSendStatus() != SendStatus.SEND_OK) throw new IllegalStateException(result.getSendStatus().name());
            return result.getQueueOffset();
        });
    }
}
