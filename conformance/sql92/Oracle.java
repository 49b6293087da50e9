// SPDX-License-Identifier: Apache-2.0

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.StringReader;
import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.HashMap;
import java.util.Map;
import org.apache.rocketmq.filter.FilterFactory;
import org.apache.rocketmq.filter.expression.EvaluationContext;
import org.apache.rocketmq.filter.expression.Expression;
import org.apache.rocketmq.filter.parser.SelectorParser;
import org.apache.rocketmq.filter.parser.Token;

/**
 * Reads lines "expression properties properties ..." in base64. For each line it prints "E" if Apache RocketMQ's filter
 * rejects the expression, "I" if it ignores a part of it, and otherwise T or F for each property string, as the Java
 * Broker would evaluate it.
 */
public class Oracle {
    public static void main(String[] args) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        StringBuilder out = new StringBuilder();
        for (String line; (line = in.readLine()) != null; ) {
            String[] words = line.split(" ", -1);
            out.append(evaluate(words)).append('\n');
        }
        System.out.print(out);
    }

    private static String evaluate(String[] words) {
        Expression expression;
        try {
            expression = FilterFactory.INSTANCE.get("SQL92").compile(text(words[0]));
        } catch (Throwable rejected) {
            return "E";
        }
        if (ignoresText(text(words[0]))) {
            return "I";
        }
        StringBuilder verdicts = new StringBuilder();
        for (int i = 1; i < words.length; i++) {
            verdicts.append(matches(expression, properties(text(words[i]))) ? 'T' : 'F');
        }
        return verdicts.toString();
    }

    /** Reports whether the parser stops before anything other than closing parentheses and a comment. */
    private static boolean ignoresText(String expression) {
        try {
            SelectorParser parser = new SelectorParser(new StringReader(expression));
            parser.JmsSelector();
            Token next = parser.getNextToken();
            while (next.image.equals(")")) {
                next = parser.getNextToken();
            }
            if (next.image.equals("-")) {
                Token second = parser.getNextToken();
                return !second.image.equals("-") || second.beginColumn != next.beginColumn + 1;
            }
            return next.kind != SelectorParser.EOF;
        } catch (Throwable invalidToken) {
            return true;
        }
    }

    private static boolean matches(Expression expression, Map<String, String> properties) {
        try {
            Object result = expression.evaluate(new EvaluationContext() {
                @Override
                public Object get(String name) {
                    return properties.get(name);
                }

                @Override
                public Map<String, Object> keyValues() {
                    return new HashMap<>(properties);
                }
            });
            return result instanceof Boolean && (Boolean) result;
        } catch (Throwable thrown) {
            return false;
        }
    }

    private static String text(String base64) {
        return new String(Base64.getDecoder().decode(base64), StandardCharsets.UTF_8);
    }

    private static Map<String, String> properties(String text) {
        Map<String, String> map = new HashMap<>();
        for (String pair : text.split("\u0002")) {
            int at = pair.indexOf('\u0001');
            if (at > 0 && at < pair.length() - 1) {
                map.put(pair.substring(0, at), pair.substring(at + 1));
            }
        }
        return map;
    }
}
