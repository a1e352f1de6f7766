// SPDX-License-Identifier: Apache-2.0
package shim;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs JUnit tests for kafka_tests.py. With classes as arguments, it lists their test methods. Otherwise it runs the tests on each
 * line "CLASS METHOD..." of its input. It reports in lines of JSON that start with MARK; all other output is the log.
 */
public final class Runner implements TestExecutionListener {
    private static final String MARK = "@shim ";
    /** A longer line could be mixed with the output of a node, which goes into the same pipe. */
    private static final int MESSAGE_CHARS_MAX = 3000;
    private static final Pattern VARIANT = Pattern.compile("invocation:#(\\d+)]$");
    /** Tests redirect System.out to read what a tool prints. */
    private static final PrintStream OUTPUT = System.out;

    private static final Set<String> NOTES = new CopyOnWriteArraySet<>();
    private static final Set<String> CRASHES = new CopyOnWriteArraySet<>();
    private static final Set<Throwable> POSTPONED = new CopyOnWriteArraySet<>();
    private static volatile boolean usesCluster;

    private long startedMs;

    public static void main(String[] classes) throws Exception {
        for (String name : classes) {
            list(name);
        }
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            List<String> words = List.of(line.split(" "));
            run(words.get(0), words.subList(1, words.size()));
            Cluster.closeAll();
            CRASHES.clear();  // Only a failed test leaves nodes behind.
            report(Map.of("event", "done", "has_leaks", hasClientThreads()));
        }
        Runtime.getRuntime().halt(0);  // Failed tests leave threads behind.
    }

    private static boolean hasClientThreads() {
        return Thread.getAllStackTraces().keySet().stream().map(Thread::getName)
            .anyMatch(name -> name.matches("kafka-.*thread.*|consumer_background_thread.*|DistributedHerder.*"));
    }

    private static LauncherDiscoveryRequestBuilder select(String className) {
        return LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(className));
    }

    private static void list(String className) {
        TestPlan plan = LauncherFactory.create().discover(select(className).build());
        for (TestIdentifier root : plan.getRoots()) {
            for (TestIdentifier test : plan.getDescendants(root)) {
                if (test.getSource().orElse(null) instanceof MethodSource source) {
                    report(Map.of("event", "method", "class", className, "method", source.getMethodName()));
                }
            }
        }
    }

    private static void run(String className, List<String> methods) {
        PostDiscoveryFilter filter = test -> FilterResult.includedIf(
            test.getSource().orElse(null) instanceof MethodSource source && methods.contains(source.getMethodName()));
        LauncherFactory.create().execute(select(className).filters(filter).build(), new Runner());
    }

    /** Adds a remark to the message of the current test, in case it fails. */
    static void note(String text) {
        NOTES.add(text);
    }

    /** Fails the current test, even if it is expected to fail. */
    static void reportCrash(String text) {
        CRASHES.add(text);
    }

    static void reportClusterUse() {
        usesCluster = true;
    }

    /** With --keep-going, records a failed comparison in a test's own code, and returns true to let the test continue. */
    public static boolean postpones(AssertionError failure) {
        if (!Boolean.getBoolean("shim.keepGoing")) {
            return false;
        }
        List<String> callers = Arrays.stream(failure.getStackTrace()).map(StackTraceElement::getClassName).toList();
        boolean isComparison = callers.stream().anyMatch(name -> name.matches("org\\.junit\\..*\\.Assert(Equals|True|Null)"));
        boolean isInTest = callers.stream().filter(name -> !name.startsWith("org.junit.")).findFirst().orElse("").endsWith("Test");
        return isComparison && isInTest && POSTPONED.add(failure);
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        startedMs = System.currentTimeMillis();
        usesCluster = Cluster.isAnyOpen();  // Some classes share a cluster between their tests.
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        reportResult(test, "disabled", reason);
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        List<Throwable> failures = new ArrayList<>(POSTPONED);
        result.getThrowable().ifPresent(failures::add);
        failures.forEach(failure -> failure.printStackTrace(OUTPUT));
        List<String> lines = new ArrayList<>(CRASHES);
        if (!failures.isEmpty()) {
            lines.addAll(NOTES);
            failures.stream().map(Runner::describe).distinct().forEach(lines::add);
        }
        if (!CRASHES.isEmpty()) {
            reportResult(test, "crashed", String.join("\n", lines));
        } else if (result.getStatus() == TestExecutionResult.Status.ABORTED) {
            reportResult(test, "disabled", String.join("\n", lines));
        } else if (!failures.isEmpty()) {
            reportResult(test, "failed", String.join("\n", lines));
        } else if (test.isTest()) {
            reportResult(test, usesCluster ? "passed" : "no broker", "");
        }
        List.of(NOTES, CRASHES, POSTPONED).forEach(Set::clear);
    }

    /** Returns the innermost lines of the test's source, followed by the failure. */
    private static String describe(Throwable failure) {
        String place = Arrays.stream(failure.getStackTrace()).filter(frame -> frame.getClassName().matches(".*Test(\\$.*)?"))
            .map(frame -> frame.getFileName() + ":" + frame.getLineNumber()).distinct().limit(3).collect(Collectors.joining(" < "));
        return place + ": " + failure.toString().replace("org.opentest4j.AssertionFailedError: ", "").replaceAll("\\s+", " ");
    }

    /** The setup and teardown of a class are reported with an empty method. */
    private void reportResult(TestIdentifier test, String outcome, String message) {
        Matcher variant = VARIANT.matcher(test.getUniqueId());
        report(Map.of("event", "result",
            "method", test.getSource().orElse(null) instanceof MethodSource source ? source.getMethodName() : "",
            "variant", variant.find() ? "[" + variant.group(1) + "]" : "",
            "outcome", outcome,
            "message", message.substring(0, Math.min(message.length(), MESSAGE_CHARS_MAX)),
            "seconds", (System.currentTimeMillis() - startedMs) / 1000.0));
    }

    private static void report(Map<String, Object> event) {
        OUTPUT.writeBytes(("\n" + MARK + new ObjectMapper().valueToTree(event) + "\n").getBytes());
        OUTPUT.flush();
    }
}
