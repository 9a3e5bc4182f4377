package interop;

import jakarta.jms.*;
import jakarta.jms.Queue;
import java.io.*;
import java.net.*;
import java.security.*;
import java.security.cert.CertificateFactory;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import javax.net.ssl.*;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.apache.qpid.jms.message.JmsMessageSupport;
import org.springframework.context.annotation.*;
import org.springframework.jms.annotation.*;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.core.JmsTemplate;

/**
 * The stock Qpid JMS client and Spring JMS. The arguments are the AMQP addresses, the leader's first. Prints `ok NAME` or
 * `failed NAME` for each check, and `kill` when the leader is to be killed. With the system property `authority`, the path of a
 * CA certificate, it connects with TLS as the user `app`.
 */
public class JmsApp {
  static final long WAIT = 60_000;
  static final String AUTHORITY = System.getProperty("authority");
  static final String SCHEME = AUTHORITY == null ? "amqp://" : "amqps://";
  static SSLContext tls;
  static String[] nodes;

  interface Check { void run(Connection connection, Session session) throws Exception; }
  interface Action { void run() throws Exception; }

  public static void main(String[] addresses) throws Exception {
    nodes = addresses;
    Map<String, Check> checks = new LinkedHashMap<>();
    checks.put("message types", JmsApp::messageTypes);
    checks.put("competing consumers", JmsApp::competing);
    checks.put("selectors and browsing", JmsApp::selectors);
    checks.put("topics", JmsApp::topics);
    checks.put("durable subscriptions", JmsApp::durable);
    checks.put("shared subscriptions", JmsApp::shared);
    checks.put("acknowledgement", JmsApp::acknowledgement);
    checks.put("transactions and dead letters", JmsApp::transactions);
    checks.put("lost connections", JmsApp::lostConnections);
    checks.put("undeliverable here", JmsApp::undeliverableHere);
    checks.put("delay and expiry", JmsApp::delayAndExpiry);
    checks.put("temporary destinations", JmsApp::temporary);
    checks.put("RocketMQ interchange", JmsApp::interchange);
    checks.put("Spring", JmsApp::spring);
    if (AUTHORITY != null) {
      tls = trusting(AUTHORITY);
      checks.put("access control", JmsApp::accessControl);
    }
    checks.put("leader kill", JmsApp::leaderKill);
    int turn = 0;
    for (var check : checks.entrySet()) {
      try (Connection connection = connect(turn++, "")) {
        check.getValue().run(connection, connection.createSession());
        System.out.println("ok " + check.getKey());
      } catch (Throwable failure) {
        System.out.println("failed " + check.getKey());
        failure.printStackTrace();
      }
    }
    System.exit(0);
  }

  static SSLContext trusting(String path) throws Exception {
    KeyStore store = KeyStore.getInstance("PKCS12");
    store.load(null, null);
    try (InputStream file = new FileInputStream(path)) {
      store.setCertificateEntry("authority", CertificateFactory.getInstance("X.509").generateCertificate(file));
    }
    TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(store);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(null, trust.getTrustManagers(), null);
    return context;
  }

  static JmsConnectionFactory factory(String url) {
    if (tls == null) return new JmsConnectionFactory(url);
    JmsConnectionFactory factory = new JmsConnectionFactory("app", "app-secret", url);
    factory.setSslContext(tls);
    return factory;
  }

  static Connection connect(int node, String options) throws JMSException {
    return start(SCHEME + nodes[node % nodes.length] + options);
  }

  static Connection start(String url) throws JMSException {
    Connection connection = factory(url).createConnection();
    connection.start();
    return connection;
  }

  static void equal(Object expected, Object actual) {
    if (!Objects.deepEquals(expected, actual)) throw new AssertionError("expected " + expected + ", got " + actual);
  }

  static void fails(Class<?> type, Action action) throws Exception {
    try {
      action.run();
    } catch (Exception error) {
      if (type.isInstance(error)) return;
      throw error;
    }
    throw new AssertionError("expected " + type);
  }

  static void send(Session session, Destination destination, String... texts) throws JMSException {
    try (MessageProducer producer = session.createProducer(destination)) {
      for (String text : texts) {
        TextMessage message = session.createTextMessage(text);
        message.setStringProperty("text", text);
        producer.send(message);
      }
    }
  }

  static String text(Message message) throws JMSException {
    return message == null ? null : ((TextMessage) message).getText();
  }

  /** Receives exactly these messages. */
  static Message expect(MessageConsumer consumer, String... texts) throws JMSException {
    Message last = null;
    for (String expected : texts) equal(expected, text(last = consumer.receive(WAIT)));
    equal(null, text(consumer.receiveNoWait()));
    return last;
  }

  static List<String> drain(MessageConsumer consumer) throws JMSException {
    List<String> texts = new ArrayList<>();
    for (Message message; (message = consumer.receiveNoWait()) != null; ) texts.add(text(message));
    return texts;
  }

  static List<String> browse(Session session, Queue queue, String selector) throws JMSException {
    List<String> texts = new ArrayList<>();
    try (QueueBrowser browser = session.createBrowser(queue, selector)) {
      for (Object message : Collections.list((Enumeration<?>) browser.getEnumeration())) texts.add(text((Message) message));
    }
    return texts;
  }

  static void messageTypes(Connection connection, Session session) throws Exception {
    Queue queue = session.createQueue("jms.types/größe");
    MessageProducer producer = session.createProducer(null);
    Map<String, Object> values = Map.of("yes", true, "b", (byte) -1, "s", (short) 2, "i", 3, "l", Long.MAX_VALUE - 1,
        "f", 1.1f, "d", 2.0, "empty", "", "DELAY", "9", "odd", "a\u0001b\u0002");
    TextMessage text = session.createTextMessage("héllo");
    for (var value : values.entrySet()) text.setObjectProperty(value.getKey(), value.getValue());
    text.setObjectProperty("nothing", null);
    text.setJMSCorrelationID("correlation");
    text.setJMSType("type");
    text.setJMSReplyTo(session.createTopic("jms.replies"));
    producer.send(queue, text, DeliveryMode.NON_PERSISTENT, 7, 3_600_000);
    byte[] large = new byte[1_500_000];
    new Random(1).nextBytes(large);
    BytesMessage bytes = session.createBytesMessage();
    bytes.writeBytes(large);
    MapMessage map = session.createMapMessage();
    map.setLong("long", 5);
    map.setChar("char", 'x');
    StreamMessage stream = session.createStreamMessage();
    stream.writeShort((short) 1);
    stream.writeString("two");
    for (Message message : List.of(bytes, map, stream, session.createObjectMessage(new ArrayList<>(List.of(1))),
        session.createMessage(), session.createTextMessage(), session.createBytesMessage())) producer.send(queue, message);
    BytesMessage tooLarge = session.createBytesMessage();
    tooLarge.writeBytes(new byte[5 << 20]);
    fails(JMSException.class, () -> producer.send(queue, tooLarge));

    MessageConsumer consumer = session.createConsumer(queue);
    Message got = consumer.receive(WAIT);
    equal("héllo", text(got));
    for (var value : values.entrySet()) equal(value.getValue(), got.getObjectProperty(value.getKey()));
    equal(true, got.propertyExists("nothing"));
    equal(
        List.of(text.getJMSMessageID(), text.getJMSTimestamp(), text.getJMSExpiration(), "correlation", "type", 7, DeliveryMode.NON_PERSISTENT, queue, text.getJMSReplyTo(), false),
        List.of(got.getJMSMessageID(), got.getJMSTimestamp(), got.getJMSExpiration(), got.getJMSCorrelationID(), got.getJMSType(), got.getJMSPriority(), got.getJMSDeliveryMode(), got.getJMSDestination(), got.getJMSReplyTo(), got.getJMSRedelivered()));
    equal(large, consumer.receive(WAIT).getBody(byte[].class));
    equal(Map.of("long", 5L, "char", 'x'), consumer.receive(WAIT).getBody(Map.class));
    StreamMessage gotStream = (StreamMessage) consumer.receive(WAIT);
    equal(List.of((short) 1, "two"), List.of(gotStream.readObject(), gotStream.readObject()));
    equal(List.of(1), ((ObjectMessage) consumer.receive(WAIT)).getObject());
    equal("JmsMessage", consumer.receive(WAIT).getClass().getSimpleName());
    equal(null, ((TextMessage) consumer.receive(WAIT)).getText());
    equal(0L, ((BytesMessage) consumer.receive(WAIT)).getBodyLength());
  }

  static void competing(Connection connection, Session session) throws Exception {
    Queue queue = session.createQueue("jms.work");
    try (Connection first = connect(0, "?jms.prefetchPolicy.all=0"); Connection second = connect(2, "?jms.prefetchPolicy.all=0")) {
      List<MessageConsumer> consumers = List.of(first.createSession().createConsumer(queue), second.createSession().createConsumer(queue));
      send(session, queue, "0", "1", "2", "3");
      for (int n = 0; n < 4; n++) equal("" + n, text(consumers.get(n % 2).receive(WAIT)));
    }
    // Prefetched messages return in order, and not as redelivered.
    send(session, queue, "a", "b", "c");
    for (String expected : List.of("a", "b", "c")) {
      try (MessageConsumer consumer = session.createConsumer(queue)) {
        Message message = consumer.receive(WAIT);
        equal(List.of(expected, false), List.of(text(message), message.getJMSRedelivered()));
      }
    }
  }

  static void selectors(Connection connection, Session session) throws Exception {
    Queue queue = session.createQueue("jms.selected");
    equal(List.of(), browse(session, queue, null));
    send(session, queue, "red", "green", "grey", "blue");
    equal(List.of("green", "grey"), browse(session, queue, "text LIKE 'gr%'"));
    try (MessageConsumer consumer = session.createConsumer(queue, "text IN ('green', 'blue') AND JMSPriority * 2 = 8")) {
      expect(consumer, "green", "blue");
    }
    equal(List.of("red", "grey"), browse(session, queue, null));
    expect(session.createConsumer(queue), "red", "grey");
  }

  static void topics(Connection connection, Session session) throws Exception {
    Topic topic = session.createTopic("jms.news");
    send(session, topic, "before");
    try (Connection other = connect(1, "")) {
      Session otherSession = other.createSession();
      MessageConsumer all = otherSession.createConsumer(topic);
      MessageConsumer some = otherSession.createConsumer(topic, "text <> 'a'");
      MessageConsumer noLocal = session.createConsumer(topic, null, true);
      send(session, topic, "a");
      send(session, session.createQueue("jms.news"), "queued");
      send(otherSession, topic, "b");
      expect(all, "a", "b");
      expect(some, "b");
      expect(noLocal, "b");
      expect(session.createConsumer(session.createQueue("jms.news")), "queued");
    }
  }

  static void durable(Connection connection, Session session) throws Exception {
    Topic topic = session.createTopic("jms.prices");
    try (Connection owner = connect(0, "?jms.clientID=prices")) {
      owner.createSession().createDurableConsumer(topic, "sub").close();
      fails(InvalidClientIDException.class, () -> connect(1, "?jms.clientID=prices"));
    }
    send(session, topic, "a", "b");
    try (Connection owner = connect(1, "?jms.clientID=prices")) {
      Session own = owner.createSession();
      try (MessageConsumer consumer = own.createDurableConsumer(topic, "sub")) {
        expect(consumer, "a", "b");
      }
      send(session, topic, "c");
      try (MessageConsumer replaced = own.createDurableConsumer(topic, "sub", "text <> ''", false)) {
        expect(replaced);
      }
      send(session, topic, "d");
      own.unsubscribe("sub");
      fails(InvalidDestinationException.class, () -> own.unsubscribe("sub"));
      expect(own.createDurableConsumer(topic, "sub", "text <> ''", false));
    }
  }

  static void shared(Connection connection, Session session) throws Exception {
    Topic topic = session.createTopic("jms.events");
    session.createSharedDurableConsumer(topic, "kept").close();
    try (Connection first = connect(0, "?jms.prefetchPolicy.all=0"); Connection second = connect(1, "?jms.prefetchPolicy.all=0")) {
      MessageConsumer a = first.createSession().createSharedConsumer(topic, "live");
      MessageConsumer b = second.createSession().createSharedConsumer(topic, "live");
      send(session, topic, "1", "2");
      equal(List.of("1", "2"), List.of(text(a.receive(WAIT)), text(b.receive(WAIT))));
      expect(a);
      expect(first.createSession().createSharedDurableConsumer(topic, "kept"), "1", "2");
      fails(JMSException.class, () -> session.unsubscribe("kept"));
    }
    send(session, topic, "3");
    expect(session.createSharedConsumer(topic, "live"));
    session.unsubscribe("kept");
  }

  static void acknowledgement(Connection connection, Session session) throws Exception {
    Queue queue = session.createQueue("jms.acks");
    send(session, queue, "a", "b");
    try (Session client = connection.createSession(Session.CLIENT_ACKNOWLEDGE)) {
      MessageConsumer consumer = client.createConsumer(queue);
      consumer.receive(WAIT).acknowledge();
      expect(consumer, "b");
      client.recover();
      equal(true, expect(consumer, "b").getJMSRedelivered());
    }
    try (Connection other = connect(1, "")) {
      equal(2, expect(other.createSession(Session.CLIENT_ACKNOWLEDGE).createConsumer(queue), "b").getIntProperty("JMSXDeliveryCount"));
    }
    try (Session lazy = connection.createSession(Session.DUPS_OK_ACKNOWLEDGE)) {
      equal(3, expect(lazy.createConsumer(queue), "b").getIntProperty("JMSXDeliveryCount"));
    }
    expect(session.createConsumer(queue));
  }

  static void transactions(Connection connection, Session session) throws Exception {
    Queue in = session.createQueue("jms.tx.in"), out = session.createQueue("jms.tx.out");
    send(session, in, "a", "b");
    Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
    MessageConsumer consumer = transacted.createConsumer(in);
    equal("a", text(consumer.receive(WAIT)));
    send(transacted, out, "lost");
    transacted.rollback();
    equal(1, expect(consumer, "a", "b").getIntProperty("JMSXDeliveryCount"));
    send(transacted, out, "x", "y");
    equal(List.of(), browse(session, out, null));
    transacted.commit();
    expect(session.createConsumer(out), "x", "y");

    send(session, in, "poison");
    for (int count = 1; count <= 17; count++) {
      equal(count, consumer.receive(WAIT).getIntProperty("JMSXDeliveryCount"));
      transacted.rollback();
    }
    expect(session.createConsumer(session.createQueue("%DLQ%JMS_Q_jms.tx.in")), "poison");
    expect(consumer);
  }

  /** Relays one connection to a node, until it is cut. */
  static class Relay {
    final ServerSocket server = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
    final Socket node;

    Relay(String address) throws Exception {
      node = new Socket(address.split(":")[0], Integer.parseInt(address.split(":")[1]));
      new Thread(() -> quietly(() -> {
        try (server; Socket client = server.accept()) {
          new Thread(() -> quietly(() -> client.getInputStream().transferTo(node.getOutputStream()))).start();
          node.getInputStream().transferTo(client.getOutputStream());
        }
      })).start();
    }
  }

  static void quietly(Action action) {
    try {
      action.run();
    } catch (Exception expected) {
      // The connection has been cut.
    }
  }

  /** With the default prefetch, the connection is cut 17 times while a listener handles the first of 25 messages. */
  static void lostConnections(Connection connection, Session session) throws Exception {
    String[] texts = new String[25];
    Arrays.setAll(texts, String::valueOf);
    for (int mode : List.of(Session.AUTO_ACKNOWLEDGE, Session.CLIENT_ACKNOWLEDGE, Session.SESSION_TRANSACTED)) {
      Queue queue = session.createQueue("jms.cut." + mode);
      send(session, queue, texts);
      for (int count = 1; count <= 17; count++) {
        Relay relay = new Relay(nodes[count % nodes.length]);
        Connection doomed = start(SCHEME + "127.0.0.1:" + relay.server.getLocalPort());
        CompletableFuture<Message> handled = new CompletableFuture<>();
        CountDownLatch cut = new CountDownLatch(1);
        doomed.createSession(mode).createConsumer(queue).setMessageListener(message -> {
          handled.complete(message);
          quietly(cut::await);
        });
        Message message = handled.get(WAIT, TimeUnit.MILLISECONDS);
        relay.node.close();
        cut.countDown();
        quietly(doomed::close);
        equal(List.of("0", count), List.of(text(message), message.getIntProperty("JMSXDeliveryCount")));
      }
      expect(session.createConsumer(session.createQueue("%DLQ%JMS_Q_jms.cut." + mode)), "0");
      // A session that acknowledges only at the end gets all of the rest, too.
      try (Session batch = connection.createSession(mode)) {
        BlockingQueue<Message> received = new LinkedBlockingQueue<>();
        batch.createConsumer(queue).setMessageListener(received::add);
        for (int n = 1; n < texts.length; n++) equal(texts[n], text(received.poll(WAIT, TimeUnit.MILLISECONDS)));
      }
    }
  }

  static void undeliverableHere(Connection connection, Session session) throws Exception {
    Queue queue = session.createQueue("jms.picky");
    send(session, queue, "a");
    MessageConsumer picky = connection.createSession(Session.CLIENT_ACKNOWLEDGE).createConsumer(queue);
    Message message = picky.receive(WAIT);
    message.setIntProperty(JmsMessageSupport.JMS_AMQP_ACK_TYPE, JmsMessageSupport.MODIFIED_FAILED_UNDELIVERABLE);
    message.acknowledge();
    send(session, queue, "b");
    expect(picky, "b");
    expect(session.createConsumer(queue), "a");
  }

  static void delayAndExpiry(Connection connection, Session session) throws Exception {
    Queue queue = session.createQueue("jms.timed");
    MessageProducer producer = session.createProducer(queue);
    producer.send(session.createTextMessage("expired"), DeliveryMode.PERSISTENT, 4, 1);
    producer.setDeliveryDelay(1_000);
    producer.send(session.createTextMessage("delayed"));
    Thread.sleep(10);
    try (Connection other = connect(1, "?jms.localMessageExpiry=false")) {
      Message message = expect(other.createSession().createConsumer(queue), "delayed");
      equal(true, System.currentTimeMillis() >= message.getJMSDeliveryTime());
    }
  }

  static void temporary(Connection connection, Session session) throws Exception {
    TemporaryQueue replies = session.createTemporaryQueue();
    TemporaryTopic topic = session.createTemporaryTopic();
    try (Connection other = connect(2, "")) {
      Session server = other.createSession();
      Message request = session.createTextMessage("ping");
      request.setJMSReplyTo(replies);
      session.createProducer(session.createQueue("jms.requests")).send(request);
      Destination replyTo = server.createConsumer(server.createQueue("jms.requests")).receive(WAIT).getJMSReplyTo();
      send(server, replyTo, "pong");
      try (MessageConsumer consumer = session.createConsumer(replies); MessageConsumer subscriber = session.createConsumer(topic)) {
        expect(consumer, "pong");
        send(server, topic, "news");
        expect(subscriber, "news");
      }
      replies.delete();
      fails(InvalidDestinationException.class, () -> send(server, replyTo, "late"));
    }
  }

  static void interchange(Connection connection, Session session) throws Exception {
    MessageConsumer consumer = session.createConsumer(session.createQueue("ToJms"));
    MessageProducer producer = session.createProducer(session.createQueue("FromJms"));
    Map<Boolean, Message> byKind = new HashMap<>();
    for (int n = 0; n < 2; n++) {
      Message message = consumer.receive(WAIT);
      byKind.put(message instanceof TextMessage, message);
    }
    equal(List.of("héllo", "tag", 7), List.of(text(byKind.get(true)), byKind.get(true).getJMSType(), byKind.get(true).getIntProperty("n")));
    equal(new byte[] {0, -1}, byKind.get(false).getBody(byte[].class));
    producer.send(byKind.get(true));
    producer.send(byKind.get(false));
  }

  @Configuration
  @EnableJms
  public static class Listeners {
    static final AtomicInteger attempts = new AtomicInteger();

    @Bean
    public DefaultJmsListenerContainerFactory jmsListenerContainerFactory() {
      DefaultJmsListenerContainerFactory factory = new DefaultJmsListenerContainerFactory();
      factory.setConnectionFactory(factory(SCHEME + nodes[1]));
      factory.setSessionTransacted(true);
      factory.setErrorHandler(error -> {});
      return factory;
    }

    @JmsListener(destination = "spring.requests", concurrency = "2")
    public String shout(String text) {
      if (attempts.incrementAndGet() == 1) throw new RuntimeException("the first attempt fails");
      return text.toUpperCase();
    }
  }

  static void spring(Connection connection, Session session) throws Exception {
    JmsTemplate template = new JmsTemplate(factory(SCHEME + nodes[2]));
    template.setReceiveTimeout(WAIT);
    // More than the redelivery limit: every receive prefetches the rest and returns it.
    for (int n = 0; n < 20; n++) template.convertAndSend("spring.queue", Map.of("n", n));
    for (int n = 0; n < 20; n++) equal(Map.of("n", n), template.receiveAndConvert("spring.queue"));
    try (var context = new AnnotationConfigApplicationContext(Listeners.class)) {
      equal("PING", text(template.sendAndReceive("spring.requests", own -> own.createTextMessage("ping"))));
      equal(2, Listeners.attempts.get());
    }
  }

  /** Only the user `other` may use `jms_private`, whose name resembles those of `app`. */
  static void accessControl(Connection connection, Session session) throws Exception {
    String url = SCHEME + nodes[1];
    fails(JMSSecurityException.class, () -> factory(url).createConnection("app", "other-secret").start());
    fails(JMSSecurityException.class, () -> factory(url).createConnection(null, null).start());
    // The default trust store does not have the CA.
    fails(JMSException.class, () -> new JmsConnectionFactory("app", "app-secret", url).createConnection().start());
    try (Connection other = factory(url).createConnection("other", "other-secret")) {
      other.start();
      Session owner = other.createSession();
      Queue queue = owner.createQueue("jms_private");
      send(owner, queue, "private");
      fails(JMSSecurityException.class, () -> send(session, queue, "forged"));
      fails(JMSSecurityException.class, () -> session.createProducer(null).send(queue, session.createTextMessage("forged")));
      fails(JMSSecurityException.class, () -> session.createConsumer(queue));
      fails(JMSSecurityException.class, () -> session.createConsumer(session.createTopic("jms_private")));
      fails(JMSSecurityException.class, () -> session.createSharedDurableConsumer(session.createTopic("jms_private"), "spy"));
      fails(JMSSecurityException.class, () -> session.createConsumer(session.createQueue("%DLQ%JMS_Q_jms_private")));
      fails(JMSSecurityException.class, () -> browse(session, queue, null));
      fails(JMSSecurityException.class, () -> owner.createTemporaryQueue());
      Queue allowed = session.createQueue("jms.allowed");
      Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
      fails(JMSException.class, () -> {
        MessageProducer producer = transacted.createProducer(null);
        for (Queue each : List.of(allowed, queue)) producer.send(each, transacted.createTextMessage("forged"));
        transacted.commit();
      });
      expect(owner.createConsumer(queue), "private");
      send(session, allowed, "still connected");
      expect(session.createConsumer(allowed), "still connected");
    }
  }

  static Connection failover(int first) throws JMSException {
    StringJoiner urls = new StringJoiner(",");
    for (int n = 0; n < nodes.length; n++) urls.add(SCHEME + nodes[(first + n) % nodes.length]);
    return start("failover:(" + urls + ")?jms.prefetchPolicy.all=5");
  }

  /** Two transacted sessions, on the leader and on a follower, move each message to two queues while a third sends. */
  static void leaderKill(Connection unused, Session setup) throws Exception {
    int count = 200;
    Queue in = setup.createQueue("kill.in"), left = setup.createQueue("kill.left"), right = setup.createQueue("kill.right");
    Queue plain = setup.createQueue("kill.plain");
    List<String> all = new ArrayList<>();
    for (int n = 0; n < count; n++) all.add(String.format("%03d", n));
    send(setup, in, all.toArray(String[]::new));
    AtomicInteger commits = new AtomicInteger();
    CountDownLatch finished = new CountDownLatch(1);
    ExecutorService threads = Executors.newCachedThreadPool();
    List<Future<?>> movers = new ArrayList<>();
    for (int node = 0; node < 2; node++) {
      Connection connection = failover(node);
      movers.add(threads.submit(() -> {
        Session session = connection.createSession(Session.SESSION_TRANSACTED);
        MessageConsumer consumer = session.createConsumer(in);
        MessageProducer producer = session.createProducer(null);
        while (finished.getCount() > 0) {
          Message message = consumer.receive(200);
          if (message == null) continue;
          for (Queue queue : List.of(left, right)) producer.send(queue, session.createTextMessage(text(message)));
          try {
            session.commit();
            if (commits.incrementAndGet() == 20) System.out.println("kill");
            if (commits.get() >= 20) Thread.sleep(10);
          } catch (JMSException isUnclean) {
            // Either outcome must be complete.
          }
        }
        connection.close();
        return null;
      }));
    }
    try (Connection connection = failover(0)) {
      Session session = connection.createSession();
      Future<?> killed = threads.submit(() -> System.in.read());
      MessageProducer producer = session.createProducer(plain);
      Set<String> sent = new TreeSet<>();
      for (int n = 0, after = 0; after < 10; n++) {
        producer.send(session.createTextMessage("" + n));
        sent.add("" + n);
        if (killed.isDone()) after++;
      }
      // The client repeats a send that was in flight, so duplicates are allowed.
      MessageConsumer consumer = session.createConsumer(plain);
      for (Message message; !sent.isEmpty() && (message = consumer.receive(WAIT)) != null; ) sent.remove(text(message));
      equal(Set.of(), sent);
      for (Queue queue : List.of(left, right)) {
        MessageConsumer moved = session.createConsumer(queue);
        List<String> texts = new ArrayList<>();
        while (texts.size() < count) texts.add(text(Objects.requireNonNull(moved.receive(WAIT), "a message was lost")));
        finished.countDown();
        for (Future<?> mover : movers) mover.get();
        texts.addAll(drain(moved));
        Collections.sort(texts);
        equal(all, texts);
      }
      expect(session.createConsumer(in));
    }
  }
}
