import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.impl.CommunicationMode;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.MixAll;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageClientIDSetter;
import org.apache.rocketmq.common.message.MessageDecoder;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.common.topic.TopicValidator;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.remoting.netty.NettySystemConfig;
import org.apache.rocketmq.remoting.protocol.ResponseCode;
import org.apache.rocketmq.remoting.protocol.header.SendMessageRequestHeader;
import org.apache.rocketmq.remoting.protocol.heartbeat.HeartbeatData;
import org.apache.rocketmq.remoting.protocol.heartbeat.ProducerData;

/** The rows of the workload matrix that use RocketMQ's remoting client, with its default options. */
@SuppressWarnings("deprecation")
public final class RemotingWorkload extends Workload {
    private static final String BROKER = "broker-a";
    private static final int AMOUNTS = 100;
    private static final int AMOUNT_MIN = 50;
    private static final int FAILS_ONE_IN = 10;
    /** One second. The default level of a first retry is ten seconds, which is longer than a measurement. */
    private static final int DELAY_LEVEL = 1;
    private static final int BACKLOG_BATCH = 200;
    private static final int SETUP_TIMEOUT_MS = 30_000;
    /** The default of 3 s can expire while the JVMs are cold. */
    private static final int SEND_TIMEOUT_MS = 10_000;

    private final List<DefaultMQPushConsumer> consumers = new ArrayList<>();
    private final List<String> connections = new ArrayList<>();
    private TransactionMQProducer[] producers;
    /** The first one, which also prepares the row. */
    private TransactionMQProducer producer;
    private DefaultMQPushConsumer backlogReader;
    private String kind;
    private String[] topics;
    private int queues;
    private int delayMs;

    public static void main(String[] args) {
        // After one timeout, the TLS handshakes of reconnecting producers would keep cold JVMs from catching up.
        System.setProperty(NettySystemConfig.COM_ROCKETMQ_REMOTING_CLIENT_CLOSE_SOCKET_IF_TIMEOUT, "false");
        serve(RemotingWorkload::new);
    }

    @Override void open() throws Exception {
        kind = text("kind");
        queues = number("queues");
        delayMs = number("delayMs");
        topics = new String[number("topics")];
        for (int index = 0; index < topics.length; index++) topics[index] = topic(index);
        producers = new TransactionMQProducer[number("producers")];
        inParallel(producers.length, producers.length, index -> producers[index] = startProducer(index));
        producer = producers[0];
        for (TransactionMQProducer one : producers) clients.add(one::shutdown);
        for (int group = 0; group < number("groups"); group++) consumers.add(liveConsumer(group));
        inParallel(consumers.size(), consumers.size(), group -> consumers.get(group).start());
    }

    private TransactionMQProducer startProducer(int index) throws Exception {
        TransactionMQProducer producer = new TransactionMQProducer(text("name") + "_P", signer());
        configure(producer);
        // Producers with the same instance name would share their connections.
        producer.setInstanceName(text("name") + "_" + index);
        producer.setSendMsgTimeout(SEND_TIMEOUT_MS);
        // Compressing large bodies would take most of the machine, and leave the brokers small ones.
        producer.setCompressMsgBodyOverHowmuch(Integer.MAX_VALUE);
        producer.setTransactionListener(new TransactionListener() {
            @Override public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
                return LocalTransactionState.COMMIT_MESSAGE;
            }

            @Override public LocalTransactionState checkLocalTransaction(MessageExt message) {
                return LocalTransactionState.COMMIT_MESSAGE;
            }
        });
        producer.start();
        return producer;
    }

    private void configure(ClientConfig client) {
        client.setNamesrvAddr(text("address"));
        client.setUseTLS(text("accessKey") != null);
        // Route queries have 3 s by default, which the first TLS handshake of a new JVM can exceed.
        client.setMqClientApiTimeout(SETUP_TIMEOUT_MS);
    }

    private RPCHook signer() {
        if (text("accessKey") == null) return null;
        return new AclClientRPCHook(new SessionCredentials(text("accessKey"), text("secretKey")));
    }

    private DefaultMQPushConsumer consumer(String group) {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(group, signer(), new AllocateMessageQueueAveragely());
        configure(consumer);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        clients.add(consumer::shutdown);
        return consumer;
    }

    private DefaultMQPushConsumer liveConsumer(int group) throws Exception {
        DefaultMQPushConsumer consumer = consumer(group(group));
        consumer.setClientRebalance(!kind.equals("pop"));
        for (int index = 0; index < topics.length; index++) {
            if (!subscribes(group, index)) continue;
            if (!kind.equals("sql")) consumer.subscribe(topics[index], TAG);
            else consumer.subscribe(topics[index], MessageSelector.bySql("TAGS = '" + TAG + "' AND amount >= " + AMOUNT_MIN));
        }
        if (kind.equals("ordered")) {
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                handled(group, ByteBuffer.wrap(messages.get(0).getBody()));
                return ConsumeOrderlyStatus.SUCCESS;
            });
            return consumer;
        }
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            ByteBuffer body = ByteBuffer.wrap(messages.get(0).getBody());
            // Probes fail too, which shows that the consumer has started to read its retry topic.
            boolean isChosen = sequenceOf(body) < 0 || sequenceOf(body) % FAILS_ONE_IN == 0;
            if (kind.equals("retries") && isChosen && messages.get(0).getReconsumeTimes() == 0) {
                context.setDelayLevelWhenNextConsume(DELAY_LEVEL);
                return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            }
            handled(group, body);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        return consumer;
    }

    @Override int probesPerTopic() {
        return queues * number("brokers");
    }

    @Override void sendProbe(String topic, int index, byte[] body) throws Exception {
        MessageQueue queue = new MessageQueue(topic, text("brokerNames").split(",")[index / queues], index % queues);
        check(producers[index % producers.length].send(message(topic, AMOUNT_MIN, body), queue));
    }

    @Override void nudge() {
        consumers.forEach(RemotingWorkload::rebalance);
    }

    /** The client sometimes misses its first rebalance, and would then wait 20 s, or 30 s for the route of its retry topic. */
    private static void rebalance(DefaultMQPushConsumer consumer) {
        MQClientInstance instance = consumer.getDefaultMQPushConsumerImpl().getmQClientFactory();
        instance.sendHeartbeatToAllBrokerWithLock();
        instance.updateTopicRouteInfoFromNameServer(MixAll.getRetryTopic(consumer.getConsumerGroup()));
        instance.rebalanceImmediately();
    }

    @Override void prepare() throws Exception {
        if (kind.equals("connections")) connect(number("connections"));
        if (kind.equals("backlog")) fillBacklog(text("name") + "_Old", number("backlog"));
    }

    /**
     * Thousands of client instances would need tens of thousands of threads. One instance keeps a connection for each
     * spelling of an address, so the port is given a varying number of leading zeros.
     */
    private void connect(int count) throws Exception {
        String[] address = instance().findBrokerAddressInPublish(BROKER).split(":");
        for (int zeros = 0; zeros < count; zeros++) connections.add(address[0] + ":" + "0".repeat(zeros) + address[1]);
        inParallel(count, 16, index -> {
            ProducerData group = new ProducerData();
            group.setGroupName(producer.getProducerGroup());
            HeartbeatData heartbeat = new HeartbeatData();
            heartbeat.setClientID(instance().getClientId() + "-" + index);
            heartbeat.getProducerDataSet().add(group);
            instance().getMQClientAPIImpl().sendHeartbeat(connections.get(index), heartbeat, SETUP_TIMEOUT_MS);
        });
    }

    private MQClientInstance instance() {
        return producer.getDefaultMQProducerImpl().getMqClientFactory();
    }

    /** Starts the reader on the empty topic and suspends it, so that its start is not part of the measurement. */
    private void fillBacklog(String topic, int count) throws Exception {
        CountDownLatch unread = new CountDownLatch(queues);
        backlogReader = consumer(topic);
        backlogReader.subscribe(topic, TAG);
        backlogReader.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            if (unread.getCount() > 0) unread.countDown();
            else handledOld();
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        backlogReader.start();
        for (int queueId = 0; queueId < queues; queueId++) sendProbe(topic, queueId, body(0));
        for (int waitedMs = 0; !unread.await(500, TimeUnit.MILLISECONDS); waitedMs += 500) {
            if (waitedMs > SETUP_TIMEOUT_MS) throw new IllegalStateException("the reader of the backlog has not started");
            rebalance(backlogReader);
        }
        backlogReader.suspend();
        inParallel(count / BACKLOG_BATCH, 4, index -> {
            List<Message> batch = new ArrayList<>();
            for (int at = index * BACKLOG_BATCH; batch.size() < BACKLOG_BATCH; at++) batch.add(message(topic, at, body(at)));
            sendUntilStored(batch);
        });
    }

    /** A broker refuses sends while its disk is behind. */
    private void sendUntilStored(List<Message> batch) throws Exception {
        for (long endMs = System.currentTimeMillis() + SETUP_TIMEOUT_MS; ; Thread.sleep(50)) {
            try {
                producer.send(batch, SETUP_TIMEOUT_MS);
                return;
            } catch (Exception e) {
                if (System.currentTimeMillis() > endMs) throw e;
            }
        }
    }

    @Override void resumeBacklog() {
        backlogReader.resume();
    }

    @Override boolean isSubscribed(int sequence) {
        return !kind.equals("sql") || sequence % AMOUNTS >= AMOUNT_MIN;
    }

    @Override boolean isRefusal(Throwable cause) {
        return cause instanceof MQBrokerException broker
            && (broker.getResponseCode() == ResponseCode.SYSTEM_BUSY || broker.getResponseCode() == ResponseCode.SERVICE_NOT_AVAILABLE);
    }

    private Message message(String topic, int sequence, byte[] body) {
        Message message = new Message(topic, TAG, "order-" + sequence, body);
        if (kind.equals("sql")) message.putUserProperty("amount", Integer.toString(sequence % AMOUNTS));
        return message;
    }

    @Override void send(int sender, int sequence, byte[] body) throws Exception {
        Message message = message(topics[sequence % topics.length], sequence, body);
        if (kind.equals("timers")) message.setDeliverTimeMs(System.currentTimeMillis() + delayMs);
        if (kind.equals("delay-levels")) message.setDelayTimeLevel(DELAY_LEVEL);
        TransactionMQProducer own = producers[sender % producers.length];
        check(switch (kind) {
            case "ordered" -> own.send(message, new SelectMessageQueueByHash(), sequence % ORDER_KEYS);
            case "transactions" -> own.sendMessageInTransaction(message, null);
            case "connections" -> sendOn(connections.get(sequence % connections.size()), sequence % queues, message);
            default -> own.send(message);
        });
    }

    /** The request of {@code DefaultMQProducer.send}, on a chosen connection. */
    private SendResult sendOn(String connection, int queueId, Message message) throws Exception {
        MessageClientIDSetter.setUniqID(message);
        SendMessageRequestHeader header = new SendMessageRequestHeader();
        header.setProducerGroup(producer.getProducerGroup());
        header.setTopic(message.getTopic());
        header.setDefaultTopic(TopicValidator.AUTO_CREATE_TOPIC_KEY_TOPIC);
        header.setDefaultTopicQueueNums(producer.getDefaultTopicQueueNums());
        header.setQueueId(queueId);
        header.setSysFlag(0);
        header.setBornTimestamp(System.currentTimeMillis());
        header.setFlag(0);
        header.setProperties(MessageDecoder.messageProperties2String(message.getProperties()));
        header.setReconsumeTimes(0);
        header.setBrokerName(BROKER);
        return instance().getMQClientAPIImpl().sendMessage(connection, BROKER, message, header,
            producer.getSendMsgTimeout(), CommunicationMode.SYNC, null, producer.getDefaultMQProducerImpl());
    }

    private static void check(SendResult result) {
        if (result.getSendStatus() != SendStatus.SEND_OK) throw new IllegalStateException(result.getSendStatus().name());
    }
}
