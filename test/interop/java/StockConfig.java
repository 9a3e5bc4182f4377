package interop;

import java.io.FileInputStream;
import java.io.InputStream;
import java.util.Properties;
import org.apache.rocketmq.common.BrokerConfig;
import org.apache.rocketmq.common.MixAll;
import org.apache.rocketmq.remoting.netty.NettyServerConfig;
import org.apache.rocketmq.store.config.MessageStoreConfig;

/**
 * Loads each file given as BrokerStartup does, and prints "fileNumber key=value" for every setting. This is `mqbroker -p`
 * plus MessageStoreConfig, which that omits.
 */
public class StockConfig {
    public static void main(String[] files) throws Exception {
        for (int i = 0; i < files.length; i++) {
            Properties file = new Properties();
            try (InputStream in = new FileInputStream(files[i])) {
                file.load(in);
            }
            NettyServerConfig server = new NettyServerConfig();
            server.setListenPort(10911);
            MessageStoreConfig store = new MessageStoreConfig();
            Properties used = new Properties();
            for (Object config : new Object[] {new BrokerConfig(), server, store}) {
                MixAll.properties2Object(file, config);
                used.putAll(MixAll.object2Properties(config));
            }
            // The getter clamps the field.
            used.put("diskMaxUsedSpaceRatio", String.valueOf(store.getDiskMaxUsedSpaceRatio()));
            for (String key : used.stringPropertyNames()) System.out.println(i + " " + key + "=" + used.getProperty(key));
        }
        System.exit(0);
    }
}
