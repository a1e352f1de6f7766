// SPDX-License-Identifier: Apache-2.0
package shim;

import java.lang.reflect.Proxy;
import java.util.Collections;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import kafka.network.SocketServer;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.KafkaApis;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.objenesis.ObjenesisHelper;

/**
 * What a test's BrokerServer and ControllerServer objects do after Patcher has emptied them. They start and stop nodes, and
 * pass on what the nodes answer. Any other method throws LooksInside.
 */
public final class StandIns {
    /** The Node or the Cluster for which each of Kafka's objects stands. */
    private static final Map<Object, Object> OWNERS = Collections.synchronizedMap(new WeakHashMap<>());

    public static void addBroker(Object broker, String clusterId, AbstractConfig config) {
        OWNERS.put(broker, Cluster.withId(clusterId).configureNode(config));
    }

    public static void addController(Object controller, String clusterId, AbstractConfig config, BootstrapMetadata bootstrap) {
        Cluster cluster = Cluster.withId(clusterId);
        cluster.controllerConfig = config;
        cluster.bootstrap = bootstrap;
        OWNERS.put(controller, cluster);
    }

    /** Kafka's older harness creates each broker only after it has started the previous one, but a node must know its peers. */
    public static void planBrokers(scala.collection.Seq<AbstractConfig> configs) {
        Cluster cluster = Cluster.latest();
        if (cluster != null && cluster.nodes().isEmpty()) {
            configs.foreach(cluster::configureNode);
        }
    }

    public static Object broker(Object broker, String method, Object[] arguments) throws Exception {
        Node node = (Node) OWNERS.get(broker);
        switch (method) {
            case "startup" -> node.cluster.start(node);
            case "shutdown" -> node.stop();
            case "awaitShutdown" -> { }
            default -> {
                return brokerProperty(node, method, arguments);
            }
        }
        return null;
    }

    private static Object brokerProperty(Node node, String method, Object[] arguments) throws Exception {
        return switch (method) {
            case "brokerId" -> node.id;
            case "isShutdown" -> !node.isRunning();
            case "brokerState" -> node.isRunning() ? BrokerState.RUNNING : BrokerState.NOT_RUNNING;
            case "boundPort" -> node.listener(((ListenerName) arguments[0]).value()).advertisedPort();
            case "clusterId" -> node.metadata().clusterId();
            case "metadataCache" -> MetadataCaches.read(node.isRunning() ? node : node.cluster.anyNode());
            case "authorizerPlugin" -> RemoteAuthorizer.plugin(node.cluster);
            case "socketServer" -> emptyObject(SocketServer.class, node);
            case "dataPlaneRequestProcessor" -> emptyObject(KafkaApis.class, node);
            case "lifecycleManager" -> emptyObject(BrokerServer.class.getMethod(method).getReturnType(), node);
            case "initialUnfenceFuture" -> CompletableFuture.completedFuture(null);  // Cluster.start has waited for that.
            default -> throw new LooksInside("BrokerServer." + method);
        };
    }

    public static Object controller(Object controller, String method, Object[] arguments) throws Exception {
        Cluster cluster = (Cluster) OWNERS.get(controller);
        return switch (method) {
            // The harness waits for this port, but only passes it to the brokers' configurations, where it is not used.
            case "startup" -> ((ControllerServer) controller).socketServerFirstBoundPortFuture().complete(1);
            case "shutdown" -> cluster.closeIfStopped();
            case "awaitShutdown" -> null;
            case "clusterId" -> cluster.anyNode().metadata().clusterId();
            case "authorizerPlugin" -> RemoteAuthorizer.plugin(cluster);
            case "socketServer" -> emptyObject(SocketServer.class, cluster);
            case "controller" -> Proxy.newProxyInstance(Controller.class.getClassLoader(), new Class<?>[] {Controller.class},
                (proxy, called, unused) -> quorumController(cluster, called.getName()));
            default -> throw new LooksInside("ControllerServer." + method);
        };
    }

    private static Object quorumController(Cluster cluster, String method) {
        var topics = cluster.anyNode().metadata().topics().stream();
        return switch (method) {
            case "isActive" -> true;
            case "waitForReadyBrokers" -> CompletableFuture.completedFuture(null);  // Cluster.start has waited for them.
            case "findAllTopicIds" -> CompletableFuture.completedFuture(
                topics.collect(Collectors.toMap(topic -> topic.name(), topic -> topic.topicId())));
            case "findTopicIds" -> CompletableFuture.completedFuture(
                topics.collect(Collectors.toMap(topic -> topic.name(), topic -> ResultOrError.of(topic.topicId()))));
            default -> throw new LooksInside("Controller." + method);
        };
    }

    public static Object socketServer(Object socketServer, String method, Object[] arguments) throws Exception {
        Object owner = OWNERS.get(socketServer);
        if (method.equals("boundPort")) {
            return owner instanceof Node node ? brokerProperty(node, method, arguments) : ((Cluster) owner).server.controllerPort();
        }
        if (method.equals("config") && owner instanceof Node node) {
            return node.config;
        }
        throw new LooksInside("SocketServer." + method);
    }

    /** Creates an object without running its constructor. Patcher has forwarded its methods to this class. */
    private static Object emptyObject(Class<?> type, Object owner) {
        Object object = ObjenesisHelper.newInstance(type);
        OWNERS.put(object, owner);
        return object;
    }
}
