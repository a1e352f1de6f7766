// SPDX-License-Identifier: Apache-2.0
package shim;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import javassist.CannotCompileException;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.CtConstructor;
import javassist.CtMethod;
import javassist.Modifier;
import javassist.expr.ExprEditor;
import javassist.expr.MethodCall;

/**
 * Writes changed copies of a few of Kafka's classes to the directory in its argument, which then precedes Kafka's jars on the
 * class path. This file is the complete list of the changes. No test method is changed.
 */
public final class Patcher {
    /** Methods of Kafka's servers that work without a running server, and that their constructors and logging need. */
    private static final String PASSIVE_METHODS = "config|sharedServer|time|metrics|lock|awaitShutdownCond|logIdent|logger"
        + "|loggerName|msgWithLogIdent|trace|debug|info|warn|error|fatal|is(Debug|Trace)Enabled"
        + "|socketServerFirstBoundPortFuture|bootstrapMetadata|configSchema|.*\\$.*";

    private interface Edit {
        void apply(CtMethod method) throws CannotCompileException, javassist.NotFoundException;
    }

    private final ClassPool pool = new ClassPool(true);
    private final Set<CtClass> changed = new HashSet<>();

    public static void main(String[] arguments) throws Exception {
        Patcher patcher = new Patcher();
        patcher.replaceServers();
        patcher.shiftBrokerIds();
        patcher.replaceHelpers();
        patcher.adaptFramework();
        for (CtClass type : patcher.changed) {
            type.writeFile(arguments[0]);
        }
    }

    private void replaceServers() throws Exception {
        afterConstruction("kafka.server.BrokerServer", "shim.StandIns.addBroker($0, $1.clusterId(), config());");
        afterConstruction("kafka.server.ControllerServer", "shim.StandIns.addController($0, $1.clusterId(), config(), $3);");
        forward("kafka.server.BrokerServer", "(?!(" + PASSIVE_METHODS + ")$).*", "broker");
        forward("kafka.server.ControllerServer", "(?!(" + PASSIVE_METHODS + ")$).*", "controller");
        forward("kafka.server.KafkaApis", "(?!(" + PASSIVE_METHODS + ")$).*", "broker");
        forward("kafka.network.SocketServer", "(?!(logIdent|logger|loggerName|.*\\$.*)$).*", "socketServer");
        // MetadataCaches fills in only brokers and topics.
        for (String cache : List.of("kafka.server.metadata.KRaftMetadataCache", "org.apache.kafka.metadata.KRaftMetadataCache")) {
            edit(cache, "config|features|describe(ClientQuotas|ScramCredentials)",
                method -> method.setBody("throw new shim.LooksInside(\"MetadataCache." + method.getName() + "\");"));
        }
        forward("kafka.server.BrokerLifecycleManager", "initialUnfenceFuture", "broker");
        edit("kafka.integration.KafkaServerTestHarness", "configs", method -> method.insertAfter("shim.StandIns.planBrokers($_);"));
        // Tests derive the request versions that they send from this setting. No released broker serves unstable versions.
        replace("kafka.server.KafkaConfig", "unstableApiVersionsEnabled", "Boolean.FALSE");
    }

    private void shiftBrokerIds() throws Exception {
        edit("org.apache.kafka.common.requests.AbstractResponse", "parseResponse", method -> {
            if (method.getParameterTypes().length == 3) {
                method.insertAfter("shim.BrokerIds.fromServer($_.data());");
            }
        });
        ExprEditor shiftData = new ExprEditor() {
            @Override
            public void edit(MethodCall call) throws CannotCompileException {
                if (call.getMethodName().equals("data") && call.getClassName().endsWith("AbstractRequest")) {
                    call.replace("$_ = shim.BrokerIds.toServer($proceed());");
                }
            }
        };
        edit("org.apache.kafka.common.requests.AbstractRequest", "toSend|serializeWithHeader", method -> method.instrument(shiftData));
    }

    /** These helpers look inside a broker for something that its responses show too. */
    private void replaceHelpers() throws Exception {
        String instance = "org.apache.kafka.common.test.ClusterInstance";
        replace(instance, "ensureConsistentMetadata", "shim.Helpers.awaitEqualMetadata()");
        replace(instance, "waitTopicDeletion", "shim.Helpers.awaitDeletion($1)");
        replace(instance, "supportedGroupProtocols", "shim.Helpers.groupProtocols()");

        String utils = "kafka.utils.TestUtils$";
        replace(utils, "ensureConsistentKRaftMetadata", "shim.Helpers.awaitEqualMetadata()");
        replace(utils, "verifyTopicDeletion", "shim.Helpers.awaitDeletion($1)");
        replace(utils, "createOffsetsTopicWithAdmin", "shim.Helpers.awaitGroupCoordinators()");
        replace(utils, "createTransactionStateTopicWithAdmin", "shim.Helpers.awaitTransactionCoordinators()");
        replace("kafka.server.GroupCoordinatorBaseRequestTest", "createTransactionStateTopic", "shim.Helpers.awaitTransactionCoordinators()");
        replace(utils, "waitUntilLeaderIsKnown", "shim.Helpers.awaitLeader($2, scala.Option.empty(), scala.Option.empty())");
        replace(utils, "awaitLeaderChange", "shim.Helpers.awaitLeader($2, $3, $4)");
        replace(utils, "findLeaderEpoch", "shim.Helpers.leaderEpoch($2)");
        replace(utils, "findFollowerId", "shim.Helpers.follower($1)");
        replace("kafka.api.TransactionsTest", "verifyLogStartOffsets", "shim.Helpers.awaitLogStartOffsets($1)");
    }

    private void adaptFramework() throws Exception {
        // Most tests run twice, with separate and with combined controllers, which makes no difference to the shim.
        // The combined ones come last, and are more like Pyralog.
        edit("org.apache.kafka.common.test.api.ClusterConfig", "clusterTypes",
            method -> method.insertAfter("$_ = java.util.Collections.singleton(java.util.Collections.max($_));"));
        edit("org.apache.kafka.common.test.junit.ClusterTestExtensions", "processClusterTestInternal",
            method -> method.insertAfter("$_ = $_.subList($_.size() - 1, $_.size());"));
        // Each cluster generates certificates, even without TLS, and that takes longer than most tests.
        replace("org.apache.kafka.common.test.SslManager", "createSslConfig", "java.util.Collections.emptyMap()");
        // So does the scan of the class path by each Connect worker, which only confirms what the plug-ins' manifests say.
        replace("org.apache.kafka.connect.runtime.WorkerConfig", "pluginDiscovery",
            "org.apache.kafka.connect.runtime.isolation.PluginDiscoveryMode.SERVICE_LOAD");
        edit("org.junit.jupiter.api.AssertionFailureBuilder", "buildAndThrow",
            method -> method.insertBefore("if (shim.Runner.postpones(build())) return;"));
    }

    /** Applies the edit to the methods whose names match. Some classes and methods exist in only one release of Kafka. */
    private void edit(String className, String names, Edit edit) throws Exception {
        CtClass type = pool.getOrNull(className);
        if (type == null) {
            return;
        }
        for (CtMethod method : type.getDeclaredMethods()) {
            if (method.getName().matches(names) && !Modifier.isAbstract(method.getModifiers())) {
                edit.apply(method);
                changed.add(type);
            }
        }
    }

    private void replace(String className, String names, String expression) throws Exception {
        edit(className, names, method -> {
            boolean isVoid = method.getReturnType() == CtClass.voidType;
            method.setBody((isVoid ? "{ " : "{ return ($r) ") + expression + "; }");
        });
    }

    /** Makes the public methods whose names match call the handler in StandIns. */
    private void forward(String className, String names, String handler) throws Exception {
        edit(className, names, method -> {
            if (Modifier.isPublic(method.getModifiers()) && !Modifier.isStatic(method.getModifiers())) {
                method.setBody("{ return ($r) shim.StandIns.%s($0, \"%s\", $args); }".formatted(handler, method.getName()));
            }
        });
    }

    private void afterConstruction(String className, String statement) throws Exception {
        CtClass type = pool.get(className);
        for (CtConstructor constructor : type.getDeclaredConstructors()) {
            constructor.insertAfter(statement);
        }
        changed.add(type);
    }
}
