// SPDX-License-Identifier: Apache-2.0
package shim;

import java.util.function.Supplier;
import kafka.server.BrokerServer;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseBroker;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.metadata.FeatureLevelRecord;
import org.apache.kafka.common.metadata.PartitionRecord;
import org.apache.kafka.common.metadata.RegisterBrokerRecord;
import org.apache.kafka.common.metadata.TopicRecord;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.server.common.MetadataVersion;

/** Tests wait for brokers, topics and leaders by polling a broker's metadata cache. This fills one from a Metadata response. */
final class MetadataCaches {
    static Object read(Node node) {
        MetadataResponseData response = node.metadata();
        MetadataDelta delta = new MetadataDelta.Builder().setImage(MetadataImage.EMPTY).build();
        delta.replay(new FeatureLevelRecord().setName(MetadataVersion.FEATURE_NAME)
            .setFeatureLevel(MetadataVersion.latestProduction().featureLevel()));
        response.brokers().forEach(broker -> addBroker(delta, broker, node));
        response.topics().stream().filter(topic -> topic.errorCode() == 0).forEach(topic -> addTopic(delta, topic));
        try {
            // The class is in a different package in each release.
            Class<?> type = BrokerServer.class.getDeclaredField("metadataCache").getType();
            Supplier<KRaftVersion> version = () -> KRaftVersion.KRAFT_VERSION_0;
            Object cache = type.getConstructor(int.class, Supplier.class).newInstance(node.id, version);
            type.getMethod("setImage", MetadataImage.class).invoke(cache, delta.apply(MetadataProvenance.EMPTY));
            return cache;
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException(error);
        }
    }

    private static void addBroker(MetadataDelta delta, MetadataResponseBroker broker, Node node) {
        RegisterBrokerRecord record = new RegisterBrokerRecord().setBrokerId(broker.nodeId()).setRack(broker.rack()).setFenced(false);
        for (Node.Listener listener : node.listeners()) {
            record.endPoints().add(
                new RegisterBrokerRecord.BrokerEndpoint().setName(listener.name()).setHost(broker.host()).setPort(broker.port()));
        }
        delta.replay(record);
    }

    private static void addTopic(MetadataDelta delta, MetadataResponseTopic topic) {
        delta.replay(new TopicRecord().setName(topic.name()).setTopicId(topic.topicId()));
        for (MetadataResponsePartition partition : topic.partitions()) {
            delta.replay(new PartitionRecord().setTopicId(topic.topicId()).setPartitionId(partition.partitionIndex())
                .setLeader(partition.leaderId()).setLeaderEpoch(partition.leaderEpoch())
                .setReplicas(partition.replicaNodes()).setIsr(partition.isrNodes()));
        }
    }
}
