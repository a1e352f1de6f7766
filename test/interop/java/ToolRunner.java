// SPDX-License-Identifier: Apache-2.0
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.lang.reflect.InvocationTargetException;
import java.util.*;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's command-line tools one after another in one JVM, because starting a JVM takes longer than most of them.
 * Each input line is a JSON array: the tool's standard input, its main class, and its arguments. Each output line is a
 * JSON array: the tool's exit status, standard output and standard error.
 */
public class ToolRunner {
    static class Exited extends Error {}

    public static void main(String[] ignored) throws Exception {
        var json = new ObjectMapper();
        var requests = new BufferedReader(new InputStreamReader(System.in));
        var responses = System.out;
        for (String line; (line = requests.readLine()) != null;) {
            String[] words = json.readValue(line, String[].class);
            ByteArrayOutputStream output = new ByteArrayOutputStream(), errors = new ByteArrayOutputStream();
            System.setIn(new ByteArrayInputStream(words[0].getBytes()));
            System.setOut(new PrintStream(output, true));
            System.setErr(new PrintStream(errors, true));
            int status = run(words[1], Arrays.copyOfRange(words, 2, words.length));
            responses.println(json.writeValueAsString(List.of(status, output.toString(), errors.toString())));
        }
    }

    static int run(String tool, String[] arguments) throws ReflectiveOperationException {
        var statuses = new ArrayList<Integer>();
        PrintStream output = System.out, errors = System.err;
        var hooks = new ArrayList<Runnable>();
        Exit.setShutdownHookAdder((name, hook) -> hooks.add(hook));
        Exit.setExitProcedure((status, message) -> {
            statuses.add(status);
            // Some tools catch and print everything, including Exited.
            System.setErr(new PrintStream(OutputStream.nullOutputStream()));
            System.setOut(System.err);
            throw new Exited();
        });
        try {
            Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (InvocationTargetException thrown) {
            if (!(thrown.getCause() instanceof Exited)) {
                thrown.getCause().printStackTrace();
                statuses.add(1);
            }
        }
        System.setOut(output);
        System.setErr(errors);
        hooks.forEach(Runnable::run);
        return statuses.isEmpty() ? 0 : statuses.get(0);
    }
}
