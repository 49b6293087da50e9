// SPDX-License-Identifier: Apache-2.0

// Drives rocketmq-client-java, the gRPC client.

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.apis.message.*;
import org.apache.rocketmq.client.apis.producer.*;

public class GrpcDriver extends Driver {
    final ClientServiceProvider provider = ClientServiceProvider.loadService();
    final Map<String, Producer> producers = new ConcurrentHashMap<>();

    public static void main(String[] args) throws Exception {
        new GrpcDriver().serve();
    }

    static ClientConfiguration configuration(Map<String, String> command) {
        var builder = ClientConfiguration.newBuilder().setEndpoints(command.get("address")).enableSsl(command.containsKey("tls"))
            .setRequestTimeout(Duration.ofMillis(number(command, "timeout")));
        if (command.containsKey("namespace")) {
            builder.setNamespace(command.get("namespace"));
        }
        if (command.containsKey("user")) {
            builder.setCredentialProvider(new StaticSessionCredentialsProvider(command.get("user"), command.get("password")));
        }
        return builder.build();
    }

    @Override
    AutoCloseable producer(Map<String, String> command) throws Exception {
        var builder = provider.newProducerBuilder().setClientConfiguration(configuration(command)).setTopics(command.get("topic"));
        if (command.containsKey("transactional")) {
            builder.setTransactionChecker(m -> switch (callback("check", command, String.join(" ", m.getKeys()))) {
                case "commit" -> TransactionResolution.COMMIT;
                case "rollback" -> TransactionResolution.ROLLBACK;
                default -> TransactionResolution.UNKNOWN;
            });
        }
        var producer = builder.build();
        producers.put(command.get("name"), producer);
        return producer;
    }

    static String consume(Map<String, String> command, MessageView m) {
        var buffer = m.getBody();
        var body = new byte[buffer.remaining()];
        buffer.get(body);
        return callback("consume", command, String.join(" ", m.getKeys()), m.getTag().orElse(""), m.getProperties().get("color"), body,
            "messageId=" + m.getMessageId(), "attempt=" + m.getDeliveryAttempt(), "lite=" + liteTopic(m));
    }

    static String liteTopic(MessageView m) {
        try {
            return ((Optional<?>) invoke(m, "getLiteTopic")).map(Object::toString).orElse("");
        } catch (ReflectiveOperationException olderVersion) {
            return "";
        }
    }

    Object liteBuilder(String method, Map<String, String> command) throws Exception {
        var builder = invoke(provider, method);
        invoke(builder, "setClientConfiguration", configuration(command));
        invoke(builder, "setConsumerGroup", command.get("group"));
        invoke(builder, "bindTopic", command.get("topic"));
        return builder;
    }

    @Override
    AutoCloseable consumer(Map<String, String> command) throws Exception {
        var filter = new FilterExpression(command.get("tags"));
        if (command.containsKey("sql")) {
            filter = new FilterExpression(command.get("sql"), FilterExpressionType.SQL92);
        }
        var subscriptions = Map.of(command.get("topic"), filter);
        MessageListener listener = m -> consume(command, m).equals("success") ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE;
        return switch (command.get("kind")) {
            case "simple" -> {
                var consumer = provider.newSimpleConsumerBuilder().setClientConfiguration(configuration(command)).setConsumerGroup(command.get("group"))
                    .setSubscriptionExpressions(subscriptions).setAwaitDuration(Duration.ofSeconds(10)).build();
                new Thread(() -> receive(command, consumer)).start();
                yield consumer;
            }
            case "lite" -> {
                var builder = liteBuilder("newLitePushConsumerBuilder", command);
                invoke(builder, "setMessageListener", listener);
                var consumer = invoke(builder, "build");
                if (command.containsKey("lite")) {
                    invoke(consumer, "subscribeLite", command.get("lite"));
                }
                yield (AutoCloseable) consumer;
            }
            case "litesimple" -> {
                var builder = liteBuilder("newLiteSimpleConsumerBuilder", command);
                invoke(builder, "setAwaitDuration", Duration.ofSeconds(5));
                var consumer = invoke(builder, "build");
                new Thread(() -> receive(command, consumer)).start();
                yield (AutoCloseable) consumer;
            }
            default -> provider.newPushConsumerBuilder().setClientConfiguration(configuration(command)).setConsumerGroup(command.get("group"))
                .setSubscriptionExpressions(subscriptions).setMessageListener(listener).build();
        };
    }

    // SimpleConsumer and LiteSimpleConsumer have the same methods, but no common interface.
    static void receive(Map<String, String> command, Object consumer) {
        while (true) {
            try {
                for (var m : (List<?>) invoke(consumer, "receive", number(command, "batch"), Duration.ofMillis(number(command, "invisible")))) {
                    var result = consume(command, (MessageView) m).split(" ");
                    if (result.length > 1) {
                        invoke(consumer, "changeInvisibleDuration", m, Duration.ofMillis(Long.parseLong(result[1])));
                    }
                    if (result[0].equals("success")) {
                        invoke(consumer, "ack", m);
                    }
                }
            } catch (Exception e) {
                if (e.getCause() instanceof IllegalStateException) { // the consumer is closed
                    return;
                }
                e.printStackTrace();
                if (command.containsKey("strict")) {
                    Runtime.getRuntime().halt(1);
                }
                LockSupport.parkNanos(Duration.ofSeconds(1).toNanos());
            }
        }
    }

    Message message(Map<String, String> command) throws Exception {
        var builder = provider.newMessageBuilder().setTopic(command.get("topic")).setTag(command.get("tag")).setKeys(command.get("key"))
            .addProperty("color", command.get("color")).setBody(command.get("body").getBytes(UTF_8));
        if (command.containsKey("shard")) {
            builder.setMessageGroup(command.get("shard"));
        }
        if (command.containsKey("due")) {
            builder.setDeliveryTimestamp(dueMillis(command));
        }
        if (command.containsKey("priority")) {
            invoke(builder, "setPriority", number(command, "priority"));
        }
        if (command.containsKey("lite")) {
            invoke(builder, "setLiteTopic", command.get("lite"));
        }
        return builder.build();
    }

    @Override
    String send(Map<String, String> command) throws Exception {
        var producer = producers.get(command.get("name"));
        var message = message(command);
        var mode = command.get("mode");
        var receipt = switch (mode) {
            case "async" -> producer.sendAsync(message).get();
            case "transaction" -> {
                var transaction = producer.beginTransaction();
                var half = producer.send(message, transaction);
                switch (callback("execute", command, command.get("key"))) {
                    case "commit" -> transaction.commit();
                    case "rollback" -> transaction.rollback();
                }
                yield half;
            }
            default -> producer.send(message);
        };
        if (mode.equals("recall")) {
            invoke(producer, "recallMessage", command.get("topic"), invoke(receipt, "getRecallHandle"));
        }
        return receipt.getMessageId().toString();
    }
}
