// SPDX-License-Identifier: Apache-2.0
package shim;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.message.MetadataRequestData;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.common.utils.Utils;

/** The server that stands for one broker of a test. It has the broker's listeners, and one more for the shim. */
final class Node {
    static final String SHIM_LISTENER = "SHIM";

    /**
     * The server listens on the port, and clients connect to the advertised port. If the two differ, a LoginRelay
     * between them logs the clients in as the relay user.
     */
    record Listener(String name, String protocol, int port, int advertisedPort, String relayUser) { }

    final Cluster cluster;
    /** The id that the test uses. */
    final int id;
    volatile AbstractConfig config;

    private final Map<String, Integer> ports = new ConcurrentHashMap<>();
    private final List<AutoCloseable> resources = new ArrayList<>();
    private volatile List<Listener> listeners;
    private volatile boolean isRunning;

    Node(Cluster cluster, int id) {
        this.cluster = cluster;
        this.id = id;
    }

    int serverId() {
        return id + BrokerIds.SHIFT;
    }

    boolean isRunning() {
        return isRunning;
    }

    /** Returns the value that the test gave a broker setting, or an empty string. */
    String setting(String name) {
        return Objects.toString(config.originals().get(name), "");
    }

    /** Returns this node's port for the purpose, which stays the same across restarts. */
    int port(String purpose) {
        return ports.computeIfAbsent(purpose, unused -> cluster.reservePort());
    }

    /** Returns the security protocol of each listener that the test has configured for clients and brokers. */
    Map<String, String> configuredProtocols() {
        Map<String, String> protocols = Utils.parseMap(config.getString("listener.security.protocol.map"), ":", ",");
        List<String> controllerListeners = List.of(setting("controller.listener.names").split(","));
        protocols.keySet().removeIf(name -> controllerListeners.contains(name) || !("," + setting("listeners")).contains("," + name + ":"));
        return protocols;
    }

    List<Listener> listeners() {
        if (listeners == null) {
            List<Listener> all = new ArrayList<>();
            String shimProtocol = Security.needsLogins(this) ? "SASL_PLAINTEXT" : "PLAINTEXT";
            all.add(new Listener(SHIM_LISTENER, shimProtocol, port(SHIM_LISTENER), port(SHIM_LISTENER), null));
            configuredProtocols().forEach((name, protocol) -> all.add(createListener(name, protocol)));
            listeners = all;
        }
        return listeners;
    }

    private Listener createListener(String name, String protocol) {
        String user = protocol.equals("PLAINTEXT") ? Security.relayUser(this, name) : null;
        return user == null ? new Listener(name, protocol, port(name), port(name), null)
            : new Listener(name, "SASL_PLAINTEXT", port(name), port(name + " relay"), user);
    }

    Listener listener(String name) {
        return listeners().stream().filter(listener -> listener.name().equalsIgnoreCase(name)).findAny()
            .orElseThrow(() -> new IllegalArgumentException("broker " + id + " has no listener " + name));
    }

    /** Returns the SASL mechanisms of a listener, separated by commas. The shim itself logs in with PLAIN. */
    String mechanisms(Listener listener) {
        boolean isForShim = listener.name().equals(SHIM_LISTENER) || listener.relayUser() != null;
        return isForShim ? "PLAIN" : setting("sasl.enabled.mechanisms");
    }

    void start() throws Exception {
        Runner.reportClusterUse();
        for (Listener listener : listeners()) {
            if (listener.relayUser() != null) {
                resources.add(new LoginRelay(listener));
            }
        }
        resources.add(cluster.server.launch(this));
        isRunning = true;
    }

    synchronized void stop() throws Exception {
        isRunning = false;
        boolean wasInterrupted = Thread.interrupted();  // JUnit interrupts a test that has timed out.
        while (!resources.isEmpty()) {
            resources.remove(resources.size() - 1).close();
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Sends a request as a superuser. */
    <T extends AbstractResponse> T call(AbstractRequest request) throws IOException {
        Listener listener = listener(SHIM_LISTENER);
        try (Connection connection = new Connection(listener.port())) {
            if (listener.protocol().startsWith("SASL")) {
                connection.logIn(Security.ADMIN);
            }
            return connection.call(request);
        }
    }

    /** Asks the node for all topics. The result is empty if the node does not answer. */
    MetadataResponseData metadata() {
        try {
            MetadataResponse response = call(new MetadataRequest(new MetadataRequestData().setTopics(null), (short) 12));
            return response.data();
        } catch (IOException error) {
            return new MetadataResponseData();
        }
    }
}
