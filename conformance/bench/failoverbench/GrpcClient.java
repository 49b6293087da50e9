// SPDX-License-Identifier: Apache-2.0

import java.nio.charset.StandardCharsets;
import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientConfigurationBuilder;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.producer.Producer;

/** RemotingClient for the gRPC protocol. */
public class GrpcClient {
    public static void main(String[] args) throws Exception {
        String topic = args[1];
        ClientServiceProvider provider = ClientServiceProvider.loadService();
        ClientConfigurationBuilder builder = ClientConfiguration.newBuilder().setEndpoints(args[0]);
        String user = System.getenv("ROCKETMQ_ACCESS_KEY");
        if (user != null) {
            builder.setCredentialProvider(new StaticSessionCredentialsProvider(user, System.getenv("ROCKETMQ_SECRET_KEY")));
        }
        ClientConfiguration config = builder.build();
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
