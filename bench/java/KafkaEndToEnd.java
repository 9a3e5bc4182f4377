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

/** End-to-end load for Kafka. The mode {@code flush} sets {@code flush.messages=1} on the topic. */
public final class KafkaEndToEnd extends EndToEnd {
    private final String servers;
    private final KafkaProducer<byte[], byte[]> producer;
    private volatile String topic;
    private Thread consumer;

    public static void main(String[] args) {
        new KafkaEndToEnd(args[0]).serve();
    }

    private KafkaEndToEnd(String servers) {
        this.servers = servers;
        // The default batch size of 16 KiB would limit throughput. This one matches the RaftMQ client's.
        producer = new KafkaProducer<>(Map.of("bootstrap.servers", servers, "acks", "all", "batch.size", 131_072),
            new ByteArraySerializer(), new ByteArraySerializer());
    }

    @Override void open(String name, String mode) throws Exception {
        topic = name;
        if (consumer != null) consumer.join();
        Map<String, String> config = new HashMap<>(Map.of("min.insync.replicas", "2"));
        if (mode.equals("flush")) config.put("flush.messages", "1");
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", servers))) {
            while (admin.describeCluster().nodes().get().size() < 3) Thread.sleep(200);
            admin.createTopics(List.of(new NewTopic(name, 4, (short) 3).configs(config))).all().get();
        }
        consumer = new Thread(() -> consume(name));
        consumer.start();
    }

    private void consume(String name) {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", name, "auto.offset.reset", "earliest",
            "max.poll.records", 8_192, "max.partition.fetch.bytes", 4 << 20);
        try (KafkaConsumer<byte[], byte[]> client = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            client.subscribe(List.of(name));
            while (topic.equals(name)) {
                for (ConsumerRecord<byte[], byte[]> record : client.poll(Duration.ofMillis(100))) received(record.value());
            }
        }
    }

    @Override void send(byte[] body) {
        producer.send(new ProducerRecord<>(topic, body), (metadata, error) -> sent(error == null));
    }
}
