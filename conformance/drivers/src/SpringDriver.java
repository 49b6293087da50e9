// SPDX-License-Identifier: Apache-2.0

// Drives rocketmq-spring, with one Spring Boot application for each producer or consumer. It has only synchronous sends and
// push consumers, with the library's defaults.

import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.autoconfigure.RocketMQAutoConfiguration;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.apache.rocketmq.spring.support.RocketMQHeaders;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.Banner;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.messaging.support.MessageBuilder;

public class SpringDriver extends Driver {
    final Map<String, RocketMQTemplate> templates = new ConcurrentHashMap<>();

    public static void main(String[] args) throws Exception {
        new SpringDriver().serve();
    }

    @RocketMQMessageListener(topic = "${driver.topic}", consumerGroup = "${driver.group}", selectorExpression = "${driver.tags}",
        namespaceV2 = "${driver.namespace:}")
    public static class Listener implements RocketMQListener<MessageExt> {
        @Value("${driver.name}")
        String name;

        @Override
        public void onMessage(MessageExt m) {
            if (!callback("consume", Map.of("name", name), m.getKeys(), m.getTags(), m.getUserProperty("color"), m.getBody()).equals("success")) {
                throw new IllegalStateException("the listener failed");
            }
        }
    }

    // Spring Boot's logging is global, so applications start one at a time.
    static synchronized ConfigurableApplicationContext run(Map<String, String> command, Map<String, Object> own, Class<?>... beans) {
        var properties = new HashMap<>(own);
        command.forEach((name, value) -> properties.put("driver." + name, value));
        properties.put("rocketmq.name-server", command.get("address"));
        if (command.containsKey("namespace")) {
            properties.put("rocketmq.producer.namespaceV2", command.get("namespace"));
        }
        return new SpringApplicationBuilder(RocketMQAutoConfiguration.class).sources(beans).properties(properties).bannerMode(Banner.Mode.OFF).run();
    }

    @Override
    AutoCloseable producer(Map<String, String> command) {
        var context = run(command, Map.of("rocketmq.producer.group", command.get("group"), "rocketmq.producer.send-message-timeout", command.get("timeout")));
        templates.put(command.get("name"), context.getBean(RocketMQTemplate.class));
        return context;
    }

    @Override
    AutoCloseable consumer(Map<String, String> command) {
        return run(command, Map.of(), Listener.class);
    }

    @Override
    String send(Map<String, String> command) {
        var message = MessageBuilder.withPayload(command.get("body"))
            .setHeader(RocketMQHeaders.KEYS, command.get("key")).setHeader("color", command.get("color")).build();
        var result = templates.get(command.get("name")).syncSend(command.get("topic") + ":" + command.get("tag"), message);
        if (result.getSendStatus() != SendStatus.SEND_OK) {
            throw new IllegalStateException(result.toString());
        }
        return "";
    }
}
