// SPDX-License-Identifier: Apache-2.0

import java.nio.charset.StandardCharsets;
import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.producer.Producer;

/** RemotingClient for the gRPC protocol. */
public class GrpcClient {
    public static void main(String[] args) throws Exception {
        String topic = args[1];
        ClientServiceProvider provider = ClientServiceProvider.loadService();
        ClientConfiguration config = ClientConfiguration.newBuilder().setEndpoints(args[0]).build();
        provider.newPushConsumerBuilder().setClientConfiguration(config).setConsumerGroup(topic)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL))
            .setMessageListener(m -> {
                System.out.println("delivered " + StandardCharsets.UTF_8.decode(m.getBody()));
                return ConsumeResult.SUCCESS;
            }).build();
        Producer producer = provider.newProducerBuilder().setClientConfiguration(config).setTopics(topic).build();
        for (int i = 0; ; i++) {
            try {
                producer.send(provider.newMessageBuilder().setTopic(topic).setBody(String.valueOf(i).getBytes()).build());
                System.out.println("sent " + i);
            } catch (Exception e) {
                System.out.println("failed " + i);
            }
            Thread.sleep(50);
        }
    }
}
