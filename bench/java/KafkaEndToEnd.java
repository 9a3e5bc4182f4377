import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** End-to-end load for Kafka. The mode lists settings of the producer, and the topic's {@code flush.messages}: {@code A=1,B=2}. */
public final class KafkaEndToEnd extends EndToEnd {
    private String servers;
    private String topic;
    private Admin admin;
    private KafkaProducer<byte[], byte[]> producer;
    private Thread consumer;
    private volatile boolean consuming;

    public static void main(String[] args) {
        new KafkaEndToEnd().serve();
    }

    @Override void open(String name, String mode, String address) throws Exception {
        servers = address;
        topic = name;
        Map<String, String> topicConfig = new HashMap<>(Map.of("min.insync.replicas", "2"));
        // The default batch size of 16 KiB would limit throughput. This one matches the RaftMQ client's.
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", servers, "acks", "all", "batch.size", 131_072));
        for (String setting : mode.split(",")) {
            String[] pair = setting.split("=");
            if (pair[0].equals("flush.messages")) topicConfig.put(pair[0], pair[1]);
            else config.put(pair[0], pair[1]);
        }
        admin = Admin.create(Map.of("bootstrap.servers", servers));
        while (admin.describeCluster().nodes().get().size() < 3) Thread.sleep(200);
        admin.createTopics(List.of(new NewTopic(topic, 4, (short) 3).configs(topicConfig))).all().get();
        producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        consuming = true;
        consumer = new Thread(this::consume);
        consumer.start();
    }

    @Override void close() throws Exception {
        consuming = false;
        consumer.join();
        producer.close();
        admin.deleteTopics(List.of(topic)).all().get();
        admin.close();
    }

    private void consume() {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", topic, "auto.offset.reset", "earliest",
            "max.poll.records", 8_192, "max.partition.fetch.bytes", 4 << 20);
        try (KafkaConsumer<byte[], byte[]> client = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            client.subscribe(List.of(topic));
            while (consuming) handle(client.poll(Duration.ofMillis(100)));
        }
    }

    private void handle(Iterable<ConsumerRecord<byte[], byte[]>> records) {
        for (ConsumerRecord<byte[], byte[]> record : records) received(ByteBuffer.wrap(record.value()));
    }

    @Override void send(byte[] body) {
        producer.send(new ProducerRecord<>(topic, body), (metadata, error) -> sent(error));
    }
}
