// SPDX-License-Identifier: Apache-2.0

import org.apache.rocketmq.tools.command.MQAdminStartup;

/** Runs Apache RocketMQ's queryMsgTraceById for several messages in one JVM. The arguments are the NameServer and the IDs. */
public class Traces {
    public static void main(String[] args) {
        for (int i = 1; i < args.length; i++) {
            System.out.println("=== " + args[i]);
            MQAdminStartup.main0(new String[] {"queryMsgTraceById", "-n", args[0], "-i", args[i]}, null);
        }
        System.out.println("===");
        System.exit(0);
    }
}
