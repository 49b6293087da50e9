// SPDX-License-Identifier: Apache-2.0

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.PushConsumer;
import org.apache.rocketmq.client.apis.message.MessageView;

/**
 * Sends a backlog of ordered messages and consumes it, once for each input line: ADDRESS TOPIC KEYS PER_KEY THREADS LISTENER_MS LIMIT_MS POISONED PID.
 * The listener always fails for the first POISONED keys. The response is "error TEXT", or "result RATE FINISHED_KEYS OUT_OF_ORDER"
 * and the CPU microseconds per message of this process and of the server PID.
 */
public class OrderLoad {
    private static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    private static final long MS = 1_000_000;

    private final ClientConfiguration config;
    private final String topic;
    private final int keys, perKey, threads, listenerMs, limitMs, poisoned;
    private final ProcessHandle server;
    private final AtomicIntegerArray next;
    private final AtomicInteger consumed = new AtomicInteger(), outOfOrder = new AtomicInteger();
    private volatile boolean ended;

    public static void main(String[] args) throws Exception {
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null;) {
            try {
                var load = new OrderLoad(line.split(" "));
                load.send();
                System.out.println("result " + load.consume());
            } catch (Exception e) {
                System.out.println("error " + e);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    OrderLoad(String[] words) {
        config = ClientConfiguration.newBuilder().setEndpoints(words[0]).enableSsl(false).setRequestTimeout(java.time.Duration.ofSeconds(30)).build();
        topic = words[1];
        keys = Integer.parseInt(words[2]);
        perKey = Integer.parseInt(words[3]);
        threads = Integer.parseInt(words[4]);
        listenerMs = Integer.parseInt(words[5]);
        limitMs = Integer.parseInt(words[6]);
        poisoned = Integer.parseInt(words[7]);
        server = ProcessHandle.of(Long.parseLong(words[8])).orElseThrow();
        next = new AtomicIntegerArray(keys);
    }

    void send() throws Exception {
        try (var producer = PROVIDER.newProducerBuilder().setClientConfiguration(config).setTopics(topic).build()) {
            var inFlight = new Semaphore(32);
            var round = new CompletableFuture<?>[keys];
            for (int number = 0; number < perKey; number++) {
                for (int key = 0; key < keys; key++) {
                    inFlight.acquire();
                    var body = ByteBuffer.allocate(256).putInt(key).putInt(number).array();
                    var message = PROVIDER.newMessageBuilder().setTopic(topic).setMessageGroup("key-" + key).setBody(body).build();
                    round[key] = producer.sendAsync(message).whenComplete((receipt, error) -> inFlight.release());
                }
                CompletableFuture.allOf(round).get();
            }
        }
    }

    ConsumeResult listen(MessageView m) {
        var body = m.getBody();
        int key = body.getInt(), number = body.getInt();
        if (ended) {
            return ConsumeResult.SUCCESS;
        }
        if (key < poisoned) {
            outOfOrder.addAndGet(number > 0 ? 1 : 0);
            return ConsumeResult.FAILURE;
        }
        LockSupport.parkNanos(listenerMs * MS);
        if (next.compareAndSet(key, number, number + 1)) {
            consumed.incrementAndGet();
        } else if (number > next.get(key)) {
            outOfOrder.incrementAndGet();
        }
        return ConsumeResult.SUCCESS;
    }

    /** Measures from the first message until the last, or until the limit. */
    String consume() throws Exception {
        PushConsumer consumer = PROVIDER.newPushConsumerBuilder().setClientConfiguration(config).setConsumerGroup(topic).setConsumptionThreadCount(threads)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL)).setMessageListener(this::listen).build();
        await(1, 60_000);
        long start = System.nanoTime(), clientCpu = cpuMicros(ProcessHandle.current()), serverCpu = cpuMicros(server);
        int before = consumed.get();
        await((keys - poisoned) * perKey, limitMs);
        double count = Math.max(consumed.get() - before, 1), rate = count * 1e9 / (System.nanoTime() - start);
        String cpu = (cpuMicros(ProcessHandle.current()) - clientCpu) / count + " " + (cpuMicros(server) - serverCpu) / count;
        ended = true;
        int finished = 0;
        for (int key = 0; key < keys; key++) {
            finished += next.get(key) == perKey ? 1 : 0;
        }
        Thread.ofPlatform().daemon().start(() -> { // closing waits for the last long poll
            try {
                consumer.close();
            } catch (Exception e) {
                e.printStackTrace();
            }
        });
        return rate + " " + finished + " " + outOfOrder.get() + " " + cpu;
    }

    static long cpuMicros(ProcessHandle process) {
        return process.info().totalCpuDuration().orElseThrow().toNanos() / 1000;
    }

    void await(int count, long ms) {
        for (long end = System.nanoTime() + ms * MS; consumed.get() < count && System.nanoTime() < end;) {
            LockSupport.parkNanos(2 * MS);
        }
    }
}
