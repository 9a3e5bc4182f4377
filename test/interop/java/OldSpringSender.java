package interop;

import java.io.File;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.apache.rocketmq.spring.support.RocketMQMessageConverter;

/**
 * Sends numbered messages with a default RocketMQTemplate until the file app.stop exists. It prints "tried BODY" before
 * each send, and "STATUS BODY" after one that returns.
 */
public class OldSpringSender {
  public static void main(String[] args) throws Exception {
    var producer = new DefaultMQProducer("old-spring");
    producer.setNamesrvAddr(System.getProperty("app.namesrv"));
    var template = new RocketMQTemplate();
    template.setProducer(producer);
    template.setMessageConverter(new RocketMQMessageConverter().getMessageConverter());
    template.afterPropertiesSet();
    var stop = new File(System.getProperty("app.stop"));
    for (int number = 0; !stop.exists(); number++) {
      String body = "payment-" + number + " amount=" + number * 7919L;
      System.out.println("tried " + body);
      try {
        System.out.println(template.syncSend(System.getProperty("app.topic"), body).getSendStatus() + " " + body);
      } catch (RuntimeException error) {
        System.out.println("failed " + body);
      }
      Thread.sleep(5);
    }
    System.exit(0);
  }
}
