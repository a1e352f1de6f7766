// SPDX-License-Identifier: Apache-2.0
/*
 * The loads of Kafka's Java client, with its default settings, that disks.py puts on a slow disk.
 *
 * One process serves all runs, so that its code stays compiled. For each line of input, it prints {} when the lead-in is over, {} again
 * after SECONDS, and then the results, once the clients are closed.
 *
 *   BOOTSTRAP TOPIC LEAD_IN SECONDS produce RATE BYTES random|json    Produce keyed records. A latency counts from the time at which
 *                                                                     the record was due, and only after the lead-in.
 *   BOOTSTRAP TOPIC LEAD_IN SECONDS pipe RATE BYTES random|json N     The same with N producers and a consumer. A latency ends when
 *                                                                     the consumer has the record.
 *   BOOTSTRAP TOPIC LEAD_IN SECONDS idle CONSUMERS                    Poll with one group for each consumer, which commits every 5 s.
 */
import java.time.Duration;
import java.util.*;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class DiskLoad {
    static final int POOL_BYTES = 8 << 20; // Values repeat only after so many bytes, which is too far apart for a compressor.
    static final String[] EVENTS = {"page_view", "add_to_cart", "checkout", "search", "login"};

    final String bootstrap, topic;
    final long leadInSeconds, seconds;
    final LongStream.Builder latencies = LongStream.builder(); // In microseconds. Only one thread adds to them.
    volatile boolean isCounting, isStopping;
    volatile long recordCount = Long.MAX_VALUE; // Known once all records are sent.

    DiskLoad(String[] words) {
        bootstrap = words[0];
        topic = words[1];
        leadInSeconds = Long.parseLong(words[2]);
        seconds = Long.parseLong(words[3]);
    }

    static void exitOn(Throwable error) {
        if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    static byte[] randomValue(Random random, int bytes) {
        var value = new byte[bytes];
        random.nextBytes(value);
        return value;
    }

    // An order of about that many bytes, with fixed field names, and random ids and numbers.
    static byte[] jsonValue(Random random, int bytes) {
        var text = new StringBuilder(String.format(Locale.ROOT, "{\"id\":\"%s\",\"time\":%d,\"event\":\"%s\",\"user_id\":%d,\"items\":[",
                new UUID(random.nextLong(), random.nextLong()), 1_800_000_000_000L + random.nextInt(60_000),
                EVENTS[random.nextInt(EVENTS.length)], random.nextInt(1_000_000)));
        while (text.length() < bytes - 40) {
            text.append(String.format(Locale.ROOT, "{\"product\":\"SKU-%06d\",\"quantity\":%d,\"price\":%.2f,\"currency\":\"USD\"},",
                                      random.nextInt(1_000_000), 1 + random.nextInt(5), 200 * random.nextDouble()));
        }
        return text.replace(text.length() - 1, text.length(), "]}").toString().getBytes();
    }

    // Tell disks.py when the measurement begins and ends.
    void keepTime() {
        try {
            Thread.sleep(1000 * leadInSeconds);
            isCounting = true;
            System.out.println("{}");
            Thread.sleep(1000 * seconds);
            isStopping = true;
            System.out.println("{}");
        } catch (InterruptedException error) {
            exitOn(error);
        }
    }

    // Read every record. Its key is the time at which it was due, or is negative during the lead-in.
    void consume(CountDownLatch isReady) {
        try (var consumer = new KafkaConsumer<>(Map.<String, Object>of("bootstrap.servers", bootstrap), new LongDeserializer(),
                                                new ByteBufferDeserializer())) {
            var partitions = consumer.partitionsFor(topic).stream().map(info -> new TopicPartition(topic, info.partition())).toList();
            consumer.assign(partitions);
            partitions.forEach(consumer::position);
            isReady.countDown();
            for (long count = 0; count < recordCount;) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    addLatency(record.key());
                    count++;
                }
            }
        }
    }

    void addLatency(long key) {
        if (key > 0) {
            latencies.add((System.nanoTime() - key) / 1000);
        }
    }

    List<KafkaProducer<Long, byte[]>> connect(int count) throws Exception {
        // Synced Kafka on the card needs about the default two minutes to work off a producer's full buffer. All buffers together have
        // the default size of one.
        Map<String, Object> settings =
                Map.of("bootstrap.servers", bootstrap, "delivery.timeout.ms", 600_000, "buffer.memory", (32L << 20) / count);
        var producers = new ArrayList<KafkaProducer<Long, byte[]>>();
        while (producers.size() < count) {
            var producer = new KafkaProducer<>(settings, new LongSerializer(), new ByteArraySerializer());
            producer.send(new ProducerRecord<>(topic, 0L, new byte[1])).get();
            producers.add(producer);
        }
        return producers;
    }

    String produce(long rate, int valueBytes, boolean isJson, int producerCount, boolean hasConsumer) throws Exception {
        var random = new Random(1);
        var values = new byte[POOL_BYTES / valueBytes][];
        Arrays.setAll(values, index -> isJson ? jsonValue(random, valueBytes) : randomValue(random, valueBytes));
        var producers = connect(producerCount);
        var isReady = new CountDownLatch(1);
        Thread timer = new Thread(this::keepTime), consumer = new Thread(hasConsumer ? () -> consume(isReady) : isReady::countDown);
        consumer.start();
        isReady.await();
        timer.start();
        long bytes = 0, count = 0;
        for (long startNs = System.nanoTime(); !isStopping; count++) {
            long dueNs = startNs + count * 1_000_000_000 / rate;
            while (dueNs > System.nanoTime()) {
                LockSupport.parkNanos(dueNs - System.nanoTime());
            }
            byte[] value = values[(int) (count % values.length)];
            long key = isCounting ? dueNs : -dueNs;
            bytes += key > 0 ? value.length : 0;
            producers.get((int) (count % producerCount)).send(new ProducerRecord<>(topic, key, value), (result, error) -> {
                exitOn(error);
                if (!hasConsumer) {
                    addLatency(key);
                }
            });
        }
        recordCount = count;
        producers.forEach(KafkaProducer::close);
        consumer.join();
        timer.join();
        long[] sorted = latencies.build().sorted().toArray();
        return String.format(Locale.ROOT, "{\"bytes\":%d,\"p50\":%d,\"p99\":%d,\"worst\":%d}", bytes, sorted[sorted.length / 2],
                             sorted[(int) (sorted.length * 0.99)], sorted[sorted.length - 1]);
    }

    void poll(String group, CountDownLatch joined) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", group);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (consumer.assignment().isEmpty()) {
                consumer.poll(Duration.ofMillis(100));
            }
            joined.countDown();
            while (!isStopping) {
                consumer.poll(Duration.ofSeconds(1));
            }
        }
    }

    String idle(int count) throws Exception {
        var joined = new CountDownLatch(count);
        var threads = new ArrayList<Thread>();
        for (int number = 0; number < count; number++) {
            String group = topic + "-group-" + number;
            threads.add(new Thread(() -> poll(group, joined)));
            threads.get(number).start();
            Thread.sleep(5000 / count); // Independent consumers do not commit at the same moment.
        }
        joined.await();
        keepTime();
        for (var thread : threads) {
            thread.join();
        }
        return "{}";
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> exitOn(error));
        for (var commands = new Scanner(System.in); commands.hasNextLine();) {
            String[] words = commands.nextLine().split(" ");
            var load = new DiskLoad(words);
            int number = Integer.parseInt(words[5]);
            if (words[4].equals("idle")) {
                System.out.println(load.idle(number));
                continue;
            }
            boolean isPipe = words[4].equals("pipe");
            int producerCount = isPipe ? Integer.parseInt(words[8]) : 1;
            System.out.println(load.produce(number, Integer.parseInt(words[6]), words[7].equals("json"), producerCount, isPipe));
        }
    }
}
