import jakarta.jms.JMSContext;
import org.apache.qpid.jms.JmsConnectionFactory;

/** A {@link KeyedLoad} with Qpid JMS, a {@code failover:} URL and TLS, on a queue. */
public final class JmsLoad {
    public static void main(String[] args) throws Exception {
        KeyedLoad load = new KeyedLoad();
        String url = "failover:(amqps://" + load.address + "?transport.trustAll=true)";
        JmsConnectionFactory factory = new JmsConnectionFactory(load.username, load.password, url);
        JMSContext consuming = factory.createContext();
        consuming.setExceptionListener(e -> System.err.println(java.time.Instant.now() + " consumer: " + e));
        consuming.createConsumer(consuming.createQueue(load.topic)).setMessageListener(message -> {
            try {
                load.delivered(message.getBody(String.class));
            } catch (Exception e) {
                throw new IllegalStateException(e);
            }
        });
        ThreadLocal<JMSContext> contexts = ThreadLocal.withInitial(factory::createContext);
        load.run((key, body) -> {
            JMSContext context = contexts.get();
            context.createProducer().send(context.createQueue(load.topic), body);
            return -1;
        });
    }
}
