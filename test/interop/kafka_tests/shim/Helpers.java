// SPDX-License-Identifier: Apache-2.0
package shim;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.GroupProtocol;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.FindCoordinatorRequestData;
import org.apache.kafka.common.message.ListGroupsRequestData;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.message.ListTransactionsRequestData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.ApiVersionsRequest;
import org.apache.kafka.common.requests.ApiVersionsResponse;
import org.apache.kafka.common.requests.FindCoordinatorRequest.CoordinatorType;
import org.apache.kafka.common.requests.FindCoordinatorRequest;
import org.apache.kafka.common.requests.ListGroupsRequest;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.ListOffsetsResponse;
import org.apache.kafka.common.requests.ListTransactionsRequest;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;

/** Replacements for helpers of Kafka's tests. They ask the nodes for what the originals read from a broker's memory. */
public final class Helpers {
    private static final int WAIT_SECONDS_MAX = 30;

    static void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(WAIT_SECONDS_MAX);
        while (!condition.call()) {
            if (System.nanoTime() > deadline) {
                throw new AssertionError("timed out after " + WAIT_SECONDS_MAX + " s while waiting for " + what);
            }
            Thread.sleep(50);
        }
    }

    public static void awaitEqualMetadata() throws Exception {
        await("all nodes to list the same partitions",
            () -> Cluster.latest().runningNodes().stream().map(Helpers::partitionCounts).distinct().count() <= 1);
    }

    private static Map<String, Integer> partitionCounts(Node node) {
        return node.metadata().topics().stream()
            .collect(Collectors.toMap(topic -> topic.name() + " " + topic.topicId(), topic -> topic.partitions().size()));
    }

    public static void awaitDeletion(String topic) throws Exception {
        await("the deletion of " + topic,
            () -> Cluster.latest().runningNodes().stream().allMatch(node -> node.metadata().topics().find(topic) == null));
    }

    public static Set<GroupProtocol> groupProtocols() throws Exception {
        ApiVersionsResponse response = Cluster.latest().anyNode().call(new ApiVersionsRequest.Builder().build((short) 4));
        boolean hasConsumerGroups = response.data().finalizedFeatures().find("group.version") != null;
        return hasConsumerGroups ? Set.of(GroupProtocol.CLASSIC, GroupProtocol.CONSUMER) : Set.of(GroupProtocol.CLASSIC);
    }

    /** Replaces the creation of __consumer_offsets, whose leaders the original returns. No test reads them. */
    public static Object awaitGroupCoordinators() throws Exception {
        return awaitCoordinators(CoordinatorType.GROUP, new ListGroupsRequest.Builder(new ListGroupsRequestData()).build());
    }

    public static Object awaitTransactionCoordinators() throws Exception {
        return awaitCoordinators(CoordinatorType.TRANSACTION, new ListTransactionsRequest.Builder(new ListTransactionsRequestData()).build());
    }

    /** A lookup makes a server create its coordinators' topic, and a listing succeeds once they have loaded their state. */
    private static Object awaitCoordinators(CoordinatorType type, AbstractRequest listing) throws Exception {
        List<String> keys = IntStream.range(0, 200).mapToObj(number -> "key" + number).toList();
        var lookup = new FindCoordinatorRequest.Builder(new FindCoordinatorRequestData().setKeyType(type.id()).setCoordinatorKeys(keys));
        for (Node node : Cluster.latest().runningNodes()) {
            await("the coordinators to be elected", () -> succeeds(node, lookup.build()));
            await("the coordinators to load", () -> succeeds(node, listing));
        }
        return scala.collection.immutable.Map$.MODULE$.empty();
    }

    private static boolean succeeds(Node node, AbstractRequest request) throws Exception {
        return Set.of(Errors.NONE).containsAll(node.call(request).errorCounts().keySet());
    }

    /** Waits until all nodes name a leader that is not the old one and is the expected one, if those are given. */
    public static Object awaitLeader(TopicPartition partition, Option<Object> old, Option<Object> expected) throws Exception {
        await("a leader of " + partition, () -> Cluster.latest().runningNodes().stream().map(node -> describe(node, partition).leaderId())
            .allMatch(leader -> leader >= 0 && !old.contains(leader) && (expected.isEmpty() || expected.contains(leader))));
        return describe(Cluster.latest().anyNode(), partition).leaderId();
    }

    public static Object leaderEpoch(TopicPartition partition) {
        return describe(Cluster.latest().anyNode(), partition).leaderEpoch();
    }

    public static Object follower(TopicPartition partition) {
        MetadataResponsePartition state = describe(Cluster.latest().anyNode(), partition);
        return Cluster.latest().runningNodes().stream().map(node -> node.id)
            .filter(id -> id != state.leaderId() && state.replicaNodes().contains(id)).findFirst().orElseThrow();
    }

    public static void awaitLogStartOffsets(scala.collection.Map<TopicPartition, Object> offsets) throws Exception {
        for (var expected : CollectionConverters.asJava(offsets).entrySet()) {
            await("the log start offset " + expected, () -> logStartOffset(expected.getKey()) == (Integer) expected.getValue());
        }
    }

    /** Returns the leader's answer. The other nodes answer with an error and the offset -1. */
    private static long logStartOffset(TopicPartition partition) throws Exception {
        var earliest = new ListOffsetsPartition().setPartitionIndex(partition.partition()).setTimestamp(ListOffsetsRequest.EARLIEST_TIMESTAMP);
        var request = ListOffsetsRequest.Builder.forConsumer(false, IsolationLevel.READ_UNCOMMITTED)
            .setTargetTimes(List.of(new ListOffsetsTopic().setName(partition.topic()).setPartitions(List.of(earliest))));
        long offset = -1;
        for (Node node : Cluster.latest().runningNodes()) {
            ListOffsetsResponse response = node.call(request.build());
            offset = Math.max(offset, response.topics().get(0).partitions().get(0).offset());
        }
        return offset;
    }

    private static MetadataResponsePartition describe(Node node, TopicPartition partition) {
        MetadataResponseTopic topic = node.metadata().topics().find(partition.topic());
        List<MetadataResponsePartition> partitions = topic == null ? List.of() : topic.partitions();
        return partitions.stream().filter(state -> state.partitionIndex() == partition.partition()).findAny()
            .orElse(new MetadataResponsePartition().setLeaderId(-1));
    }
}
