// SPDX-License-Identifier: Apache-2.0

import io.netty.channel.ChannelHandlerContext;
import io.netty.channel.ChannelInboundHandlerAdapter;
import io.netty.channel.embedded.EmbeddedChannel;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.stream.Collectors;
import org.apache.rocketmq.auth.authorization.builder.DefaultAuthorizationContextBuilder;
import org.apache.rocketmq.auth.authorization.context.DefaultAuthorizationContext;
import org.apache.rocketmq.auth.authorization.exception.AuthorizationException;
import org.apache.rocketmq.auth.config.AuthConfig;
import org.apache.rocketmq.common.action.Action;
import org.apache.rocketmq.common.resource.ResourceType;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;
import org.apache.rocketmq.remoting.protocol.RequestHeaderRegistry;

/**
 * Reads one request per line: "code fields body", the last two in base64. For each it prints the permissions that Apache
 * RocketMQ's authorization requires, such as "Topic:T Pub, Group:G Sub|Get".
 */
public class Demands {
    public static void main(String[] args) throws Exception {
        PrintStream results = System.out;
        System.setOut(System.err); // keep library output out of the results
        RequestHeaderRegistry.getInstance().initialize();
        AuthConfig config = new AuthConfig();
        config.setClusterName(""); // the server's own cluster
        DefaultAuthorizationContextBuilder builder = new DefaultAuthorizationContextBuilder(config);
        EmbeddedChannel channel = new EmbeddedChannel(new ChannelInboundHandlerAdapter());
        ChannelHandlerContext sender = channel.pipeline().firstContext();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        for (String line; (line = in.readLine()) != null; ) {
            List<DefaultAuthorizationContext> all;
            try {
                all = builder.build(sender, request(line.split(" ", -1)));
            } catch (AuthorizationException e) {
                results.println("rejected");
                continue;
            }
            results.println(all.stream()
                .sorted(Comparator.comparing((DefaultAuthorizationContext required) -> required.getResource().getResourceType() == ResourceType.GROUP)
                    .thenComparing(Demands::text))
                .map(Demands::text).distinct().collect(Collectors.joining(", ")));
        }
    }

    private static String text(DefaultAuthorizationContext required) {
        return required.getResource().getResourceKey() + " "
            + required.getActions().stream().map(Action::getName).collect(Collectors.joining("|"));
    }

    private static RemotingCommand request(String[] words) {
        RemotingCommand request = RemotingCommand.createRequestCommand(Integer.parseInt(words[0]), null);
        HashMap<String, String> fields = new HashMap<>();
        for (String pair : new String(Base64.getDecoder().decode(words[1]), StandardCharsets.UTF_8).split(" ")) {
            int at = pair.indexOf('=');
            if (at > 0) {
                fields.put(pair.substring(0, at), pair.substring(at + 1));
            }
        }
        fields.put("AccessKey", "alice"); // Java requires no permission for a request without fields
        request.setExtFields(fields);
        request.setBody(Base64.getDecoder().decode(words[2]));
        return request;
    }
}
