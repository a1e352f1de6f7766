// SPDX-License-Identifier: Apache-2.0
package shim;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.AlterUserScramCredentialsRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.AlterUserScramCredentialsRequest;
import org.apache.kafka.common.requests.IncrementalAlterConfigsRequest;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.scram.internals.ScramFormatter;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;

/** Runs each node as a `pyralog serve` process, with the counterparts of the test's broker settings. */
final class PyralogServer implements Server {
    /** The key in a node's configuration for each of Kafka's settings that has one. */
    private static final Map<String, String> NODE_KEYS = readNodeKeys();
    /** Kafka's settings that are offered to the running cluster, as kafka-configs.sh would. It refuses those that it lacks. */
    private static final String CLUSTER_SETTINGS = "(group|transaction|transactional|producer|fetch|message|min|max|compression|delete)\\..*"
        + "|auto\\.leader\\..*|log\\.(retention|message|segment\\.bytes).*";
    private static final int STOP_SECONDS_MAX = 30;
    private static final ObjectMapper JSON = new ObjectMapper();

    private final Cluster cluster;

    PyralogServer(Cluster cluster) {
        this.cluster = cluster;
    }

    private static Map<String, String> readNodeKeys() {
        Map<String, String> keys = new TreeMap<>(Map.of(
            "broker.rack", "node.rack",
            "default.replication.factor", "replication.quorum.replication_factor",
            "log.cleanup.policy", "topics.defaults.cleanup_policy",
            "log.retention.ms", "topics.defaults.retention_ms"));
        try {
            String table = Files.readString(Path.of(System.getProperty("shim.clusterSettings")));
            Pattern.compile("(?m)^CLUSTER_CONFIG\\(\\w+, \"(.*?)\", \"(.*?)\"").matcher(table).results()
                .forEach(row -> keys.put(row.group(2), row.group(1)));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        return keys;
    }

    @Override
    public AutoCloseable launch(Node node) throws Exception {
        // A list of nodes cannot be given on the command line. A single node starts sooner without one.
        var peers = cluster.nodes().stream().filter(peer -> cluster.nodes().size() > 1)
            .map(peer -> Map.of("id", peer.serverId(), "address", address(peer.port("peer")))).toList();
        Path file = writeFile(node, "json", JSON.writeValueAsString(Map.of("node", Map.of("cluster_nodes", peers))));

        List<String> command = new ArrayList<>(List.of(System.getProperty("shim.pyralog"), "serve", "--config=" + file));
        settings(node).forEach((key, value) -> command.add("--set=" + key + "=" + value));
        Process process = new ProcessBuilder(command).inheritIO().redirectInput(ProcessBuilder.Redirect.PIPE).start();
        return () -> stop(node, process);
    }

    private Map<String, Object> settings(Node node) throws Exception {
        Map<String, Object> settings = new TreeMap<>();
        settings.put("node.node_id", node.serverId());
        settings.put("node.cluster_name", cluster.id);
        settings.put("node.data_dir", cluster.directory.resolve("data" + node.id));
        settings.put("network.peer_address", address(node.port("peer")));
        settings.put("network.client_address", address(node.port("native")));
        settings.put("network.http_address", address(node.port("http")));
        settings.put("network.kafka_address", "off");
        settings.put("network.kafka_listeners", JSON.writeValueAsString(listeners(node)));
        settings.put("storage.shards", 1);
        settings.put("replication.quorum.replication_factor", 1);  // Kafka's default, as are the next four.
        settings.put("groups.consumer_heartbeat_ms_min", 5000);
        settings.put("groups.share_heartbeat_ms_min", 5000);
        settings.put("groups.consumer_assignment_ms", 1000);
        settings.put("groups.share_assignment_ms", 1000);
        if (Security.needsLogins(node)) {
            settings.put("auth.enabled", true);
            settings.put("auth.admin_password_file", writeFile(node, "password", Security.password(Security.ADMIN)));
            settings.put("auth.super_users", String.join(";", Security.superusers(node)));
        }
        if (node.setting("remote.log.storage.system.enable").equals("true")) {
            settings.put("storage.remote.url", Files.createDirectories(cluster.directory.resolve("bucket")));
        }
        settings.put("topics.defaults.retention_ms", "168h");  // Kafka's default.
        settings.put("groups.protocols", groupProtocols(node));
        NODE_KEYS.forEach((name, key) -> {
            if (!node.setting(name).isEmpty()) {
                settings.put(key, node.setting(name));
            }
        });
        // One test lowers this bound further than Pyralog allows, but uses no session that short.
        settings.computeIfPresent("groups.classic_session_ms_min", (key, ms) -> Math.max(Integer.parseInt(ms.toString()), 100));
        return settings;
    }

    /** Kafka turns a group protocol off with a setting or with a feature level. */
    private String groupProtocols(Node node) {
        boolean hasConsumer = node.config.getList("group.coordinator.rebalance.protocols").contains("consumer")
            && cluster.bootstrap.featureLevel("group.version") > 0;
        boolean hasShare = cluster.bootstrap.featureLevel("share.version") > 0;
        return "classic" + (hasConsumer ? ",consumer" : "") + (hasShare ? ",share" : "");
    }

    private List<Map<String, String>> listeners(Node node) {
        List<Map<String, String>> listeners = new ArrayList<>();
        for (Node.Listener listener : node.listeners()) {
            Map<String, String> fields = new TreeMap<>();
            fields.put("name", listener.name());
            fields.put("address", address(listener.port()));
            fields.put("advertised_address", "localhost:" + listener.advertisedPort());
            fields.put("security_protocol", listener.protocol());
            if (listener.protocol().startsWith("SASL")) {
                fields.put("mechanisms", node.mechanisms(listener));
            }
            listeners.add(fields);
        }
        return listeners;
    }

    private static String address(int port) {
        return "127.0.0.1:" + port;
    }

    private Path writeFile(Node node, String extension, String text) throws IOException {
        Path file = Files.writeString(cluster.directory.resolve(node.id + "." + extension), text);
        return Files.setPosixFilePermissions(file, PosixFilePermissions.fromString("rw-------"));
    }

    private static void stop(Node node, Process process) throws InterruptedException {
        process.destroy();
        if (!process.waitFor(STOP_SECONDS_MAX, TimeUnit.SECONDS)) {
            Runner.reportCrash("node " + node.serverId() + " did not stop within " + STOP_SECONDS_MAX + " s");
            process.destroyForcibly().waitFor();
        } else if (process.exitValue() != 0) {
            Runner.reportCrash("node " + node.serverId() + " exited with status " + process.exitValue());
        }
    }

    @Override
    public void prepare(Map<String, String> users) throws Exception {
        Node node = cluster.anyNode();
        for (var user : users.entrySet()) {
            createUser(node, user.getKey(), user.getValue());
        }
        if (Security.allowsEveryone(node)) {
            allowEveryone(node);
        }
        for (String name : new TreeMap<>(node.config.originals()).keySet()) {
            if (name.matches(CLUSTER_SETTINGS) && !NODE_KEYS.containsKey(name) && !setForAllBrokers(node, name)) {
                System.err.println("shim: the cluster runs without " + name + "=" + node.setting(name));
            }
        }
    }

    private static void createUser(Node node, String user, String password) throws Exception {
        ScramMechanism mechanism = ScramMechanism.SCRAM_SHA_256;
        byte[] salt = ("the salt of " + user).getBytes(StandardCharsets.UTF_8);
        var credential = new AlterUserScramCredentialsRequestData.ScramCredentialUpsertion().setName(user)
            .setMechanism(mechanism.type()).setIterations(mechanism.minIterations()).setSalt(salt)
            .setSaltedPassword(new ScramFormatter(mechanism).saltedPassword(password, salt, mechanism.minIterations()));
        var request = new AlterUserScramCredentialsRequestData().setUpsertions(List.of(credential));
        node.call(new AlterUserScramCredentialsRequest.Builder(request).build()).errorCounts().keySet().forEach(Errors::maybeThrow);
    }

    /** This is the same as in Kafka only as long as the test adds no ACLs of its own. */
    private static void allowEveryone(Node node) throws IOException {
        var everyone = new AccessControlEntry("User:*", "*", AclOperation.ALL, AclPermissionType.ALLOW);
        RemoteAuthorizer.create(node, Stream.of(ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID, ResourceType.CLUSTER)
            .map(type -> new ResourcePattern(type, type == ResourceType.CLUSTER ? "kafka-cluster" : "*", PatternType.LITERAL))
            .map(resource -> new AclBinding(resource, everyone)).toList());
    }

    private static boolean setForAllBrokers(Node node, String name) throws IOException {
        ConfigResource allBrokers = new ConfigResource(ConfigResource.Type.BROKER, "");
        AlterConfigOp change = new AlterConfigOp(new ConfigEntry(name, node.setting(name)), AlterConfigOp.OpType.SET);
        AbstractResponse response = node.call(
            new IncrementalAlterConfigsRequest.Builder(List.of(allBrokers), Map.of(allBrokers, List.of(change)), false).build());
        return response.errorCounts().containsKey(Errors.NONE);
    }

    /** Pyralog has no separate controllers, so such a client gets whatever a node answers. */
    @Override
    public int controllerPort() {
        return cluster.anyNode().listeners().get(1).advertisedPort();
    }

    @Override
    public void close() { }
}
