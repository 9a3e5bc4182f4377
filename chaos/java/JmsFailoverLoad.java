import jakarta.jms.JMSContext;
import java.io.PrintStream;
import org.apache.qpid.jms.JmsConnectionFactory;

/** {@code FailoverLoad} for Qpid JMS with a {@code failover:} URL and TLS, on a queue. The first argument is host:port. */
public final class JmsFailoverLoad {
    private static final PrintStream OUT = System.out;
    private static volatile boolean sending = true;

    public static void main(String[] args) throws Exception {
        System.setOut(System.err);
        String queue = args[1];
        String url = "failover:(amqps://" + args[0] + "?transport.trustAll=true)";
        JmsConnectionFactory factory = new JmsConnectionFactory(args[4], args[5], url);
        JMSContext consuming = factory.createContext();
        consuming.setExceptionListener(e -> System.err.println(java.time.Instant.now() + " consumer: " + e));
        consuming.createConsumer(consuming.createQueue(queue)).setMessageListener(message -> {
            try {
                OUT.println("received " + message.getBody(String.class));
            } catch (Exception e) {
                throw new IllegalStateException(e);
            }
        });
        for (int at = 0; at < Integer.parseInt(args[2]); at++) {
            int key = at;
            new Thread(() -> sendAll(factory.createContext(), queue, key, Long.parseLong(args[3]))).start();
        }
        System.in.read();
        sending = false;
    }

    private static void sendAll(JMSContext context, String queue, int key, long pauseMs) {
        for (long sequence = 0; sending; java.util.concurrent.locks.LockSupport.parkNanos(pauseMs * 1_000_000)) {
            String body = key + " " + sequence;
            try {
                context.createProducer().send(context.createQueue(queue), body);
                OUT.println("acknowledged " + body);
                sequence++;
            } catch (Exception e) {
                OUT.println("failed " + body);
                System.err.println(java.time.Instant.now() + " " + e + " " + e.getCause());
            }
        }
    }
}
