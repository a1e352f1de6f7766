// SPDX-License-Identifier: Apache-2.0
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.*;

/**
 * Rolls three consumers from the classic protocol to that of KIP-848 and back, while a producer writes. It fails if a partition has two
 * owners or is lost, or if a record is skipped or repeated. Its arguments are the bootstrap servers, the name of both the topic and the
 * group, the class of the classic assignor, and "static" or "dynamic".
 */
public class RollingRestart {
    static final int CONSUMERS = 3;
    static final Map<TopicPartition, Member> owners = new ConcurrentHashMap<>();
    static final Map<TopicPartition, Long> positions = new ConcurrentHashMap<>();
    static final AtomicLong consumed = new AtomicLong(), produced = new AtomicLong();
    static volatile boolean isProducing = true;
    static String bootstrap, name, assignor;
    static boolean isStatic;

    static void check(boolean condition, String failure) {
        if (!condition) {
            System.out.println("FAILED: " + failure);
            Runtime.getRuntime().halt(1);
        }
    }

    static void await(String goal, Callable<Boolean> isReached) throws Exception {
        for (long end = System.currentTimeMillis() + 60_000; !isReached.call(); Thread.sleep(100)) {
            check(System.currentTimeMillis() < end, "timed out waiting until " + goal);
        }
    }

    static class Member extends Thread implements ConsumerRebalanceListener {
        final KafkaConsumer<byte[], byte[]> consumer;
        final Map<TopicPartition, OffsetAndMetadata> uncommitted = new HashMap<>();
        volatile boolean isStopping;

        Member(int number, String protocol) {
            var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap, "group.id", name, "group.protocol", protocol,
                "enable.auto.commit", false, "auto.offset.reset", "earliest", "fetch.max.wait.ms", 100));
            if (protocol.equals("classic")) {
                settings.putAll(Map.of("partition.assignment.strategy", assignor, "heartbeat.interval.ms", 200));
            }
            if (isStatic) {
                settings.put("group.instance.id", "instance" + number);
            }
            consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            start();
        }

        @Override
        public void run() {
            consumer.subscribe(List.of(name), this);
            while (!isStopping) {
                consumer.poll(Duration.ofMillis(50)).forEach(this::process);
                commit();
            }
            while (!uncommitted.isEmpty()) {
                consumer.poll(Duration.ZERO).forEach(this::process);
                commit();
            }
            owners.values().removeIf(owner -> owner == this);
            consumer.close();
        }

        void process(ConsumerRecord<byte[], byte[]> record) {
            var partition = new TopicPartition(name, record.partition());
            long expected = Objects.requireNonNullElse(positions.put(partition, record.offset() + 1), 0L);
            check(record.offset() == expected, partition + " continued at offset " + record.offset() + " instead of " + expected);
            uncommitted.put(partition, new OffsetAndMetadata(record.offset() + 1));
            consumed.incrementAndGet();
        }

        void commit() {
            try {
                consumer.commitSync(uncommitted);
                uncommitted.clear();
            } catch (RebalanceInProgressException error) {
                // A cooperative member commits again after the rebalance.
            }
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            partitions.forEach(partition -> check(owners.put(partition, this) == null, partition + " has two owners"));
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            commit();
            check(Collections.disjoint(uncommitted.keySet(), partitions), "could not commit before giving up " + partitions);
            partitions.forEach(partition -> owners.remove(partition, this));
        }

        @Override
        public void onPartitionsLost(Collection<TopicPartition> partitions) {
            check(partitions.isEmpty() || isStopping, "a member lost " + partitions);
        }

        void close() throws InterruptedException {
            isStopping = true;
            join();
        }
    }

    static void produce(int partitionCount) {
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap), new ByteArraySerializer(), new ByteArraySerializer())) {
            while (isProducing) {
                producer.send(new ProducerRecord<>(name, (int) (produced.getAndIncrement() % partitionCount), null, new byte[100]));
                java.util.concurrent.locks.LockSupport.parkNanos(2_000_000);
            }
        }
    }

    /** Waits until the group is stable with this many KIP-848 members, each member has its share, and records are consumed. */
    static void awaitGroup(Admin admin, int upgradedCount, int partitionCount) throws Exception {
        await("all partitions are shared", () -> owners.size() == partitionCount && Set.copyOf(owners.values()).size() == CONSUMERS);
        await("the group is stable with " + upgradedCount + " upgraded members", () -> {
            var group = admin.describeConsumerGroups(List.of(name)).all().get().get(name);
            return group.groupState() == GroupState.STABLE && group.members().size() == CONSUMERS
                && group.type() == (upgradedCount > 0 ? GroupType.CONSUMER : GroupType.CLASSIC)
                && group.members().stream().filter(member -> member.upgraded().orElse(false)).count() == upgradedCount;
        });
        long target = produced.get();
        await("the consumers have caught up", () -> consumed.get() > target);
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> check(false, error + ", caused by " + error.getCause()));
        bootstrap = arguments[0];
        name = arguments[1];
        assignor = arguments[2];
        isStatic = arguments[3].equals("static");
        try (var admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            int partitionCount = admin.describeTopics(List.of(name)).allTopicNames().get().get(name).partitions().size();
            var producer = CompletableFuture.runAsync(() -> produce(partitionCount));
            var members = new Member[CONSUMERS];
            Arrays.setAll(members, number -> new Member(number, "classic"));
            awaitGroup(admin, 0, partitionCount);
            for (int step = 0; step < 2 * CONSUMERS; step++) {
                int number = step % CONSUMERS;
                members[number].close();
                members[number] = new Member(number, step < CONSUMERS ? "consumer" : "classic");
                awaitGroup(admin, step < CONSUMERS ? number + 1 : CONSUMERS - number - 1, partitionCount);
            }
            isProducing = false;
            producer.get();
            await("all records are consumed", () -> consumed.get() == produced.get());
            for (var member : members) {
                member.close();
            }
        }
        System.out.println("consumed " + consumed + " records, each once");
    }
}
