// SPDX-License-Identifier: Apache-2.0
package shim;

import java.io.OutputStream;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.common.utils.Time;

/** A running broker or controller of Apache Kafka. KafkaServer loads this class in a loader that has Kafka's original classes. */
public final class UnpatchedKafka implements AutoCloseable {
    private final KafkaRaftServer server;

    public UnpatchedKafka(Properties settings, List<String> formatOptions) throws Exception {
        // Kafka loads its plug-ins through the context class loader, which its threads inherit from this one.
        ClassLoader previous = Thread.currentThread().getContextClassLoader();
        Thread.currentThread().setContextClassLoader(getClass().getClassLoader());
        try {
            format(settings, formatOptions);
            server = new KafkaRaftServer(KafkaConfig.fromProps(settings, false), Time.SYSTEM);
            server.startup();
        } finally {
            Thread.currentThread().setContextClassLoader(previous);
        }
    }

    private static void format(Properties settings, List<String> options) throws Exception {
        Path file = Path.of(settings.getProperty("log.dirs") + ".properties");
        try (OutputStream output = Files.newOutputStream(file)) {
            settings.store(output, null);
        }
        List<String> arguments = new ArrayList<>(List.of("format", "--ignore-formatted", "--config=" + file));
        arguments.addAll(options);
        StorageTool.execute(arguments.toArray(String[]::new), new PrintStream(OutputStream.nullOutputStream()));
    }

    @Override
    public void close() {
        server.shutdown();
        server.awaitShutdown();
    }
}
