// JMS with the Apache Qpid JMS client: a queue with a selector, a transaction and request/reply.
// npx raftmq up --amqp
// cd examples/jms && mvn -q dependency:copy-dependencies && java -cp 'target/dependency/*' JmsExample.java [host:port;…]
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.Message;
import jakarta.jms.Queue;
import org.apache.qpid.jms.JmsConnectionFactory;

public class JmsExample {
  public static void main(String[] args) throws Exception {
    String nodes = args.length > 0 ? args[0] : "127.0.0.1:5672;127.0.0.1:5682;127.0.0.1:5692";
    var factory = new JmsConnectionFactory("failover:(amqp://" + nodes.replace(";", ",amqp://") + ")");
    try (JMSContext shop = factory.createContext();
        JMSContext warehouse = factory.createContext(JMSContext.SESSION_TRANSACTED)) {
      Queue orders = shop.createQueue("example.orders");
      Queue replies = shop.createTemporaryQueue();
      shop.createProducer().setJMSReplyTo(replies).setProperty("amount", 120).send(orders, "a bicycle");

      // The acknowledgement and the reply are stored together, or not at all.
      JMSConsumer large = warehouse.createConsumer(orders, "amount > 100");
      Message order = large.receive();
      warehouse.createProducer().send(order.getJMSReplyTo(), "shipped: " + order.getBody(String.class));
      warehouse.commit();

      System.out.println(shop.createConsumer(replies).receiveBody(String.class));
    }
  }
}
