// SPDX-License-Identifier: Apache-2.0
package shim;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.DatagramSocket;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;

/** The nodes that stand for the brokers of one cluster of a test. */
final class Cluster {
    private static final Map<String, Cluster> OPEN = new ConcurrentHashMap<>();
    private static volatile Cluster latest;

    final String id;
    final Path directory;
    final Server server;
    volatile AbstractConfig controllerConfig;
    volatile BootstrapMetadata bootstrap;

    private final Map<Integer, Node> nodes = new ConcurrentSkipListMap<>();
    private final Set<Node> launched = new HashSet<>();
    private final List<DatagramSocket> portReservations = new ArrayList<>();
    private volatile boolean isFormed;

    private Cluster(String id) {
        this.id = id;
        try {
            directory = Files.createTempDirectory("cluster");
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        server = System.getProperty("shim.pyralog") != null ? new PyralogServer(this) : new KafkaServer(this);
    }

    static Cluster withId(String id) {
        latest = OPEN.computeIfAbsent(id, Cluster::new);
        return latest;
    }

    /** Returns the cluster that was set up last, for the helpers that are not told which cluster they concern. */
    static Cluster latest() {
        return latest;
    }

    static boolean isAnyOpen() {
        return !OPEN.isEmpty();
    }

    /** Stops the nodes that a failed test has left behind. */
    static void closeAll() throws Exception {
        for (Cluster cluster : OPEN.values()) {
            for (Node node : cluster.nodes()) {
                node.stop();
            }
            cluster.closeIfStopped();
        }
    }

    /** Adds a node. If the test has only created a new broker object for a restart, the node keeps its ports and data. */
    synchronized Node configureNode(AbstractConfig config) {
        Node node = nodes.computeIfAbsent(config.getInt("node.id"), nodeId -> new Node(this, nodeId));
        node.config = config;
        return node;
    }

    Collection<Node> nodes() {
        return nodes.values();
    }

    List<Node> runningNodes() {
        return nodes().stream().filter(Node::isRunning).toList();
    }

    /** Returns a node that is running, if there is one. */
    Node anyNode() {
        return nodes().stream().filter(Node::isRunning).findFirst().orElse(nodes().iterator().next());
    }

    /** Starts a node. Like Kafka's own startup, this returns when the node serves, unless it must wait for other nodes. */
    void start(Node node) throws Exception {
        boolean completesCluster;
        synchronized (this) {
            if (node.isRunning()) {
                return;
            }
            node.start();
            completesCluster = launched.add(node) && launched.size() == nodes.size() && !isFormed;
        }
        if (completesCluster) {
            for (Node each : nodes()) {
                Helpers.await("the cluster to form", () -> each.metadata().brokers().size() == nodes.size());
            }
            server.prepare(Security.users(node));
            isFormed = true;
        } else if (isFormed && 2 * runningNodes().size() > nodes.size()) {
            Helpers.await("node " + node.id + " to rejoin", () -> node.metadata().brokers().find(node.id) != null);
        }
    }

    /** Removes the cluster, unless nodes are still running. The harnesses stop their controllers last. */
    synchronized boolean closeIfStopped() throws Exception {
        if (!runningNodes().isEmpty()) {
            Runner.note("the shim ignores the shutdown of a controller");
            return false;
        }
        if (OPEN.remove(id, this)) {
            server.close();
            portReservations.forEach(DatagramSocket::close);
            Utils.delete(directory.toFile());
        }
        return true;
    }

    /** Reserves a TCP port by binding the UDP port of the same number, as Port in test/harness/harness.py does. */
    synchronized int reservePort() {
        while (true) {
            var address = new InetSocketAddress(InetAddress.getLoopbackAddress(), ThreadLocalRandom.current().nextInt(12_000, 30_000));
            try (ServerSocket probe = new ServerSocket()) {
                portReservations.add(new DatagramSocket(address));
                probe.bind(address);
                return address.getPort();
            } catch (IOException inUse) {
                continue;
            }
        }
    }
}
