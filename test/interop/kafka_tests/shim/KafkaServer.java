// SPDX-License-Identifier: Apache-2.0
package shim;

import java.io.File;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.function.Function;
import java.util.stream.Collectors;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.server.common.Feature;

/**
 * Runs each node as a broker of Apache Kafka, with a controller next to them. The tests reach these brokers only as they reach
 * Pyralog, so a test that fails here either looks inside the broker or is broken by the shim.
 */
final class KafkaServer implements Server {
    /** The test's settings that the shim replaces with its own. */
    private static final String REPLACED_SETTINGS = "(advertised\\.)?listeners|listener\\..*|.*\\.dirs?|(node|broker)\\.id|controller\\.quorum\\..*|sasl\\..*"
        + "|(inter\\.broker|controller)\\.listener.*"
        + "|security\\.inter\\.broker\\.protocol|principal\\.builder\\.class|authorizer\\.class\\.name|connections\\.max\\.reauth\\.ms";
    private static final int CONTROLLER_ID = 3000 + BrokerIds.SHIFT;
    private static ClassLoader unpatchedClasses;

    private final Cluster cluster;
    private int controllerPort;
    private AutoCloseable controller;

    KafkaServer(Cluster cluster) {
        this.cluster = cluster;
    }

    @Override
    public AutoCloseable launch(Node node) throws Exception {
        if (controller == null) {
            controllerPort = cluster.reservePort();
            Properties settings = commonSettings(cluster.controllerConfig, CONTROLLER_ID, node);
            settings.put("process.roles", "controller");
            settings.put("listeners", "CONTROLLER://localhost:" + controllerPort);
            settings.put("listener.security.protocol.map", "CONTROLLER:PLAINTEXT");
            settings.computeIfPresent("super.users", (name, users) -> users + ";User:ANONYMOUS");  // The brokers do not log in.
            controller = start(settings);
        }
        Properties settings = commonSettings(node.config, node.serverId(), node);
        settings.put("process.roles", "broker");
        settings.put("inter.broker.listener.name", Node.SHIM_LISTENER);
        settings.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
        settings.put("listeners", join(node, listener -> listener.name() + "://localhost:" + listener.port()));
        settings.put("advertised.listeners", join(node, listener -> listener.name() + "://localhost:" + listener.advertisedPort()));
        settings.put("listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT," + join(node, listener -> listener.name() + ":" + listener.protocol()));
        node.listeners().stream().filter(listener -> listener.protocol().startsWith("SASL")).forEach(listener -> addLogins(settings, node, listener));
        return start(settings);
    }

    private static String join(Node node, Function<Node.Listener, String> format) {
        return node.listeners().stream().map(format).collect(Collectors.joining(","));
    }

    private Properties commonSettings(AbstractConfig config, int id, Node node) {
        Properties settings = new Properties();
        config.originals().forEach((name, value) -> {
            if (!name.matches(REPLACED_SETTINGS)) {
                settings.put(name, value.toString());
            }
        });
        settings.put("node.id", String.valueOf(id));
        settings.put("log.dirs", cluster.directory.resolve("data" + id).toString());
        settings.put("controller.listener.names", "CONTROLLER");
        settings.put("controller.quorum.voters", CONTROLLER_ID + "@localhost:" + controllerPort);
        settings.put("unstable.api.versions.enable", "false");
        if (Security.needsLogins(node)) {
            settings.put("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
            settings.put("allow.everyone.if.no.acl.found", String.valueOf(Security.allowsEveryone(node)));
            settings.put("super.users", "User:" + String.join(";User:", Security.superusers(node)));
        }
        return settings;
    }

    private static void addLogins(Properties settings, Node node, Node.Listener listener) {
        Map<String, String> users = Security.users(node);
        users.put(Security.ADMIN, Security.password(Security.ADMIN));
        StringBuilder plain = new StringBuilder("org.apache.kafka.common.security.plain.PlainLoginModule required");
        plain.append(" username=\"%s\" password=\"%s\"".formatted(Security.ADMIN, users.get(Security.ADMIN)));
        users.forEach((user, password) -> plain.append(" user_%s=\"%s\"".formatted(user, password)));

        String prefix = "listener.name." + listener.name().toLowerCase() + ".";
        settings.put(prefix + "sasl.enabled.mechanisms", node.mechanisms(listener));
        settings.put("sasl.enabled.mechanisms", "PLAIN");
        for (String mechanism : node.mechanisms(listener).split(",")) {
            settings.put(prefix + mechanism.toLowerCase() + ".sasl.jaas.config",
                mechanism.equals("PLAIN") ? plain + ";" : "org.apache.kafka.common.security.scram.ScramLoginModule required;");
        }
    }

    private AutoCloseable start(Properties settings) throws Exception {
        List<String> formatOptions = new ArrayList<>(List.of("--cluster-id=" + cluster.id));
        formatOptions.add("--release-version=" + cluster.bootstrap.metadataVersion());
        if (cluster.anyNode().setting("sasl.enabled.mechanisms").contains("SCRAM")) {
            Security.users(cluster.anyNode()).forEach(
                (user, password) -> formatOptions.add("--add-scram=SCRAM-SHA-256=[name=%s,password=%s]".formatted(user, password)));
        }
        // Name the features at level 0 too, which would otherwise get the default of the release.
        for (String feature : Feature.PRODUCTION_FEATURE_NAMES) {
            formatOptions.add("--feature=" + feature + "=" + cluster.bootstrap.featureLevel(feature));
        }
        return (AutoCloseable) unpatchedClasses().loadClass(UnpatchedKafka.class.getName())
            .getConstructor(Properties.class, List.class).newInstance(settings, formatOptions);
    }

    /** Returns a loader for the class path without its first entry, which holds Patcher's output. */
    private static synchronized ClassLoader unpatchedClasses() throws Exception {
        if (unpatchedClasses == null) {
            List<URL> urls = new ArrayList<>();
            for (String entry : System.getProperty("java.class.path").split(File.pathSeparator)) {
                urls.add(new File(entry).toURI().toURL());
            }
            unpatchedClasses = new URLClassLoader(urls.stream().skip(1).toArray(URL[]::new), ClassLoader.getPlatformClassLoader());
        }
        return unpatchedClasses;
    }

    @Override
    public void prepare(Map<String, String> users) { }

    @Override
    public int controllerPort() {
        return controllerPort;
    }

    @Override
    public void close() throws Exception {
        if (controller != null) {
            controller.close();
        }
    }
}
