// SPDX-License-Identifier: Apache-2.0

package rocketd;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Properties;
import org.apache.rocketmq.remoting.exception.RemotingConnectException;
import org.apache.rocketmq.streams.core.RocketMQStream;
import org.apache.rocketmq.streams.core.metadata.StreamConfig;
import org.apache.rocketmq.streams.core.rstream.RStream;
import org.apache.rocketmq.streams.core.rstream.StreamBuilder;
import org.apache.rocketmq.streams.core.util.Pair;
import org.apache.rocketmq.streams.core.window.Time;
import org.apache.rocketmq.streams.core.window.TimeType;
import org.apache.rocketmq.streams.core.window.WindowBuilder;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/**
 * Runs a word count, a window and a join until stdin is closed. Each byte on stdin starts the next job, because two
 * jobs that create a topic in the same millisecond fail. The arguments are the NameServer's address and a suffix for the
 * jobs' names, which must be unique on the machine: the library keeps its state in /tmp/rocksdb/NAME.
 */
public class Jobs {
    public static void main(String[] args) throws Exception {
        warmUp(args[0]);
        StreamBuilder count = new StreamBuilder("count" + args[1]);
        source(count, "Lines").flatMap(line -> Arrays.asList(line.split(" "))).keyBy(word -> word).count()
            .sink("Counts", (word, n) -> bytes(word + "=" + n));
        start(count, args[0]);

        // A click is "key time".
        StreamBuilder window = new StreamBuilder("window" + args[1]);
        source(window, "Clicks").selectTimestamp(click -> Long.parseLong(part(click, 1))).keyBy(click -> part(click, 0))
            .window(WindowBuilder.tumblingWindow(Time.seconds(10))).count()
            .sink("Windows", (key, n) -> bytes(key + "=" + n));
        start(window, args[0]);

        // Both sides are "key value".
        StreamBuilder join = new StreamBuilder("join" + args[1]);
        source(join, "Left").join(source(join, "Right")).where(left -> part(left, 0)).equalTo(right -> part(right, 0))
            .apply((left, right) -> left + " " + part(right, 1))
            .sink("Joined", (key, row) -> bytes(row));
        start(join, args[0]);

        // RocketMQStream.stop is not called: it closes RocksDB while a commit may still read it, which crashes the JVM.
        System.in.read();
        Runtime.getRuntime().halt(0);
    }

    /** Loads the client's classes. On a busy machine that exceeds the library's fixed timeout of 1 s, which ends a job. */
    static void warmUp(String nameServer) throws Exception {
        DefaultMQAdminExt admin = new DefaultMQAdminExt(60_000);
        admin.setInstanceName("warmUp");
        admin.setNamesrvAddr(nameServer);
        admin.start();
        for (int attempt = 1; ; attempt++) {
            try {
                admin.examineBrokerClusterInfo();
                break;
            } catch (RemotingConnectException e) { // the first connection can time out, too
                if (attempt == 10) {
                    throw e;
                }
            }
        }
        admin.examineTopicRouteInfo("Lines");
        admin.shutdown();
    }

    static RStream<String> source(StreamBuilder job, String topic) {
        return job.source(topic, body -> new Pair<>(null, new String(body, StandardCharsets.UTF_8)));
    }

    static void start(StreamBuilder job, String nameServer) throws Exception {
        if (System.in.read() < 0) {
            return;
        }
        Properties p = new Properties();
        p.put("rocketmq.namesrv.addr", nameServer);
        p.put(StreamConfig.TIME_TYPE, TimeType.EVENT_TIME);
        p.put(StreamConfig.IDLE_TIME_TO_FIRE_WINDOW, 3_600_000); // only event time closes a window
        new RocketMQStream(job.build(), p).start();
    }

    static String part(String text, int index) {
        return text.split(" ")[index];
    }

    static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }
}
