package interop;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.stream.function.StreamBridge;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;

/**
 * A Spring Cloud Stream application with the bindings "out" and "events-in-0". It prints "sent BODY RESULT" and
 * "received BODY HEADER", and exits once every expected message has arrived.
 */
@SpringBootApplication
public class StreamApp {
  static final CountDownLatch expected = new CountDownLatch(2);
  static final Set<String> seen = ConcurrentHashMap.newKeySet();

  public static void main(String[] args) {
    try {
      StreamBridge bridge = SpringApplication.run(StreamApp.class, args).getBean(StreamBridge.class);
      send(bridge, MessageBuilder.withPayload("other-tag").setHeader("TAGS", "B"));
      send(bridge, MessageBuilder.withPayload("plain").setHeader("TAGS", "A"));
      send(bridge, MessageBuilder.withPayload("delayed").setHeader("TAGS", "A").setHeader("DELAY", 1));
      System.exit(expected.await(120, TimeUnit.SECONDS) ? 0 : 2);
    } catch (Throwable error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  static void send(StreamBridge bridge, MessageBuilder<String> builder) {
    Message<String> message = builder.setHeader("colour", "red").build();
    System.out.println("sent " + message.getPayload() + " " + bridge.send("out", message));
  }

  @Bean
  Consumer<Message<String>> events() {
    return message -> {
      if (!seen.add(message.getPayload())) return;
      System.out.println("received " + message.getPayload() + " " + message.getHeaders().get("colour"));
      expected.countDown();
    };
  }
}
