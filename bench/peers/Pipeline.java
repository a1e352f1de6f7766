// SPDX-License-Identifier: Apache-2.0
/*
 * What does an application with Kafka's Java client get from a cluster, from its producer to its consumers?
 *
 * One producer writes keyed records of 1 KB, and each group has one consumer that reads along. The clients have their default
 * settings, except that a group starts at the earliest record. A record counts when every group has read it. With a rate,
 * latency is measured from the time at which a record was due.
 *
 * If TRANSACTIONAL is not 0, that many producers commit transactions at full speed instead. Each has ten records over all
 * partitions, and an offset commit. Consumers then use read_committed, and latency is measured from the start of the transaction.
 *
 * One process serves all runs against both systems, so that its code stays compiled. kafka.py sends three lines for each run:
 *
 *   BOOTSTRAP TOPIC RATE KEYS GROUPS TRANSACTIONAL
 *                                       Start the load; a RATE of 0 is full speed. Prints {} when every group is reading.
 *   begin                               Start counting. Prints {}.
 *   end                                 Prints the results, and then {} when the clients are closed and the groups deleted.
 */
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.StreamSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class Pipeline {
    static final int VALUE_BYTES = 1000, JOIN_SECONDS_MAX = 120, TRANSACTION_RECORDS = 10;
    // Kafka answers CONCURRENT_TRANSACTIONS until the previous transaction has its markers. The default backoff is 100 ms.
    static final int RETRY_BACKOFF_MS = 2;
    // Each bucket of the histogram is 1% wider than the one before. The last one starts at more than an hour.
    static final int BUCKETS = 3000;
    static final double BUCKET_WIDTH = Math.log(1.01);

    final String bootstrap, topic;
    final int rate, keys, transactionalCount;
    final AtomicLongArray histogram = new AtomicLongArray(BUCKETS);
    final Map<String, AtomicLong> countsByGroup = new HashMap<>();
    final CountDownLatch joined, reading;
    volatile boolean isCounting, isStopping;

    Pipeline(String[] words) {
        bootstrap = words[0];
        topic = words[1];
        rate = Integer.parseInt(words[2]);
        keys = Integer.parseInt(words[3]);
        transactionalCount = Integer.parseInt(words[5]);
        joined = new CountDownLatch(Integer.parseInt(words[4]));
        reading = new CountDownLatch(Integer.parseInt(words[4]));
        for (int group = 0; group < joined.getCount(); group++) {
            countsByGroup.put(topic + "-group-" + group, new AtomicLong());
        }
    }

    static void exitOn(Throwable error) {
        if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    void produce() {
        var value = ByteBuffer.allocate(VALUE_BYTES);
        new Random(1).nextBytes(value.array());
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap), new LongSerializer(), new ByteArraySerializer())) {
            producer.partitionsFor(topic);
            for (long count = 0, startNs = System.nanoTime(); !isStopping; count++) {
                long dueNs = rate == 0 ? System.nanoTime() : startNs + count * 1_000_000_000 / rate;
                while (rate != 0 && dueNs > System.nanoTime()) {
                    LockSupport.parkNanos(dueNs - System.nanoTime());
                }
                producer.send(new ProducerRecord<>(topic, count % keys, value.putLong(0, dueNs).array()), (result, error) -> exitOn(error));
            }
        }
    }

    @SuppressWarnings("removal") // The constructor of ConsumerGroupMetadata, which saves a consumer for each producer.
    void transact(String id) {
        var value = ByteBuffer.allocate(VALUE_BYTES);
        new Random(1).nextBytes(value.array());
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", id, "retry.backoff.ms", RETRY_BACKOFF_MS);
        try (var producer = new KafkaProducer<>(settings, new LongSerializer(), new ByteArraySerializer())) {
            int partitionCount = producer.partitionsFor(topic).size();
            producer.initTransactions();
            for (long count = 0; !isStopping; count++) {
                value.putLong(0, System.nanoTime());
                producer.beginTransaction();
                for (int index = 0; index < TRANSACTION_RECORDS; index++) {
                    producer.send(new ProducerRecord<>(topic, index % partitionCount, count % keys, value.array()));
                }
                producer.sendOffsetsToTransaction(Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(count)), new ConsumerGroupMetadata(id));
                producer.commitTransaction();
            }
        }
    }

    void consume(String group, AtomicLong count) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", group, "auto.offset.reset", "earliest",
                                              "isolation.level", transactionalCount > 0 ? "read_committed" : "read_uncommitted");
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (consumer.assignment().isEmpty()) {
                consumer.poll(Duration.ofMillis(100));
            }
            joined.countDown();
            while (StreamSupport.stream(consumer.poll(Duration.ofMillis(100)).spliterator(), false).allMatch(record -> record.key() == null)) {
                // The records with which kafka.py probes a new topic have no key.
            }
            reading.countDown();
            while (!isStopping) {
                var records = consumer.poll(Duration.ofMillis(100));
                long nowNs = System.nanoTime();
                for (var record : records) {
                    if (isCounting && record.key() != null) {
                        histogram.incrementAndGet((int) (Math.log(nowNs - ByteBuffer.wrap(record.value()).getLong()) / BUCKET_WIDTH));
                        count.incrementAndGet();
                    }
                }
            }
        }
    }

    long percentileUs(double fraction) {
        long rest = (long) Math.ceil(fraction * countsByGroup.values().stream().mapToLong(AtomicLong::get).sum());
        int bucket = 0;
        while (rest > 0) {
            rest -= histogram.get(bucket++);
        }
        return Math.round(Math.exp(bucket * BUCKET_WIDTH) / 1e3);
    }

    void await(CountDownLatch groups, String what) throws Exception {
        if (!groups.await(JOIN_SECONDS_MAX, TimeUnit.SECONDS)) {
            throw new TimeoutException("a group got no " + what + " of " + topic + " within " + JOIN_SECONDS_MAX + " s");
        }
    }

    void run(Scanner commands) throws Exception {
        var threads = new ArrayDeque<Thread>();
        countsByGroup.forEach((group, count) -> threads.add(new Thread(() -> consume(group, count))));
        threads.forEach(Thread::start);
        await(joined, "partitions");
        for (int number = 0; number < Math.max(transactionalCount, 1); number++) {
            String id = topic + "-producer-" + number;
            threads.add(new Thread(transactionalCount > 0 ? () -> transact(id) : this::produce));
            threads.getLast().start();
        }
        await(reading, "records");
        System.out.println("{}");

        commands.nextLine();
        long beginNs = System.nanoTime();
        isCounting = true;
        System.out.println("{}");

        commands.nextLine();
        isCounting = false;
        isStopping = true;
        System.out.printf(Locale.ROOT, "{\"ns\":%d,\"records\":%d,\"p50\":%d,\"p90\":%d,\"p99\":%d,\"p999\":%d,\"worst\":%d}%n",
                          System.nanoTime() - beginNs, countsByGroup.values().stream().mapToLong(AtomicLong::get).min().getAsLong(),
                          percentileUs(0.5), percentileUs(0.9), percentileUs(0.99), percentileUs(0.999), percentileUs(1));
        for (var thread : threads) {
            thread.join();
        }
        try (var admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            admin.deleteConsumerGroups(countsByGroup.keySet()).all().get();
        } catch (ExecutionException error) {
            System.err.println("could not delete the groups " + countsByGroup.keySet() + ": " + error.getCause());
        }
        System.out.println("{}");
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> exitOn(error));
        for (var commands = new Scanner(System.in); commands.hasNextLine();) {
            new Pipeline(commands.nextLine().split(" ")).run(commands);
        }
    }
}
