// SPDX-License-Identifier: Apache-2.0

import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.List;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

import org.apache.rocketmq.tools.command.MQAdminStartup;

/**
 * Runs commands of the Java mqadmin in one JVM. Each input line is a command: its timeout in seconds, then its arguments,
 * base64-encoded and separated by spaces. Each output line has the command's standard output and standard error, both
 * base64-encoded. Commands share no state: neither the NameServer address nor the command objects.
 */
public class Driver {
    // Runtime reports each call of System.exit to this logger before it starts the shutdown.
    static final Logger EXITS = Logger.getLogger("java.lang.Runtime");

    static volatile boolean exited;

    // Blocks the caller of System.exit forever, so that the JVM can run the next command. mqadmin calls it for help and
    // for an invalid command line.
    static final class ExitBlocker extends Handler {
        @Override
        public void publish(LogRecord call) {
            exited = true;
            while (true) {
                Thread.interrupted(); // otherwise park returns at once
                LockSupport.park();
            }
        }

        @Override
        public void flush() {
        }

        @Override
        public void close() {
        }
    }

    static class Commands extends MQAdminStartup {
        static List<?> all() {
            return SUB_COMMANDS;
        }
    }

    public static void main(String[] args) throws Exception {
        PrintStream results = System.out;
        EXITS.setLevel(Level.ALL);
        EXITS.addHandler(new ExitBlocker());
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            String[] words = line.split(" ");
            String[] command = new String[words.length - 1];
            for (int i = 0; i < command.length; i++) {
                command[i] = new String(Base64.getDecoder().decode(words[i + 1].substring(1)), StandardCharsets.UTF_8);
            }
            results.println(run(Long.parseLong(words[0]), command));
            results.flush();
        }
        Runtime.getRuntime().halt(0); // clients leave threads running
    }

    static String run(long seconds, String[] command) throws Exception {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        ByteArrayOutputStream err = new ByteArrayOutputStream();
        System.setOut(new PrintStream(out, true, "UTF-8"));
        System.setErr(new PrintStream(err, true, "UTF-8"));
        System.clearProperty("rocketmq.namesrv.addr");
        Commands.all().clear();
        exited = false;
        Thread worker = new Thread(() -> {
            try {
                MQAdminStartup.main0(command, null);
            } catch (Throwable e) {
                e.printStackTrace();
            }
        });
        worker.start();
        for (long end = System.currentTimeMillis() + seconds * 1000; isRunning(worker) && System.currentTimeMillis() < end;) {
            worker.join(20);
            hasten(worker);
        }
        if (isRunning(worker)) {
            worker.interrupt(); // the command loops until it is stopped
        }
        while (isRunning(worker)) {
            worker.join(20);
        }
        System.out.flush();
        System.err.flush();
        return encode(out) + " " + encode(err);
    }

    static boolean isRunning(Thread worker) {
        return worker.isAlive() && !exited;
    }

    // A client that shuts down waits up to 3 s for its event thread, which nothing wakes. That is harmless in a
    // process that is about to exit, but here it would take most of the run time.
    static void hasten(Thread worker) {
        for (StackTraceElement call : worker.getStackTrace()) {
            if (call.getClassName().endsWith(".ServiceThread") && call.getMethodName().equals("shutdown")) {
                for (Thread thread : Thread.getAllStackTraces().keySet()) {
                    if (thread.getName().equals("NettyEventExecutor")) {
                        thread.interrupt();
                    }
                }
                return;
            }
        }
    }

    // The prefix keeps an empty string from vanishing when the line is split at spaces.
    static String encode(ByteArrayOutputStream text) {
        return "=" + Base64.getEncoder().encodeToString(text.toByteArray());
    }
}
