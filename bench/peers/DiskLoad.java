// SPDX-License-Identifier: Apache-2.0
/*
 * The loads of Kafka's Java client, with its default settings, that disks.py puts on a slow disk.
 *
 * One process serves all runs, so that its code stays compiled. For each line of input, it prints {} when the lead-in is over, {} again
 * after SECONDS, and then the results, once the clients are closed.
 *
 *   BOOTSTRAP TOPIC LEAD_IN SECONDS produce RATE BYTES random|json    Produce keyed records. A latency counts from the time at which
 *                                                                     the record was due, and only after the lead-in.
 *   BOOTSTRAP TOPIC LEAD_IN SECONDS idle CONSUMERS                    Poll with one group for each consumer, which commits every 5 s.
 */
import java.time.Duration;
import java.util.*;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class DiskLoad {
    static final int POOL_BYTES = 8 << 20; // Values repeat only after so many bytes, which is too far apart for a compressor.
    static final String[] EVENTS = {"page_view", "add_to_cart", "checkout", "search", "login"};

    final String bootstrap, topic;
    final long leadInSeconds, seconds;
    volatile boolean isCounting, isStopping;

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

    String produce(long rate, int valueBytes, boolean isJson) throws Exception {
        var random = new Random(1);
        var values = new byte[POOL_BYTES / valueBytes][];
        Arrays.setAll(values, index -> isJson ? jsonValue(random, valueBytes) : randomValue(random, valueBytes));
        var latencies = java.util.stream.LongStream.builder();
        var timer = new Thread(this::keepTime);
        long bytes = 0;
        // Synced Kafka on the card needs about the default two minutes to work off the producer's full buffer.
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "delivery.timeout.ms", 600_000);
        try (var producer = new KafkaProducer<>(settings, new LongSerializer(), new ByteArraySerializer())) {
            producer.send(new ProducerRecord<>(topic, 0L, values[0])).get();
            timer.start();
            for (long count = 0, startNs = System.nanoTime(); !isStopping; count++) {
                long dueNs = startNs + count * 1_000_000_000 / rate;
                while (dueNs > System.nanoTime()) {
                    LockSupport.parkNanos(dueNs - System.nanoTime());
                }
                byte[] value = values[(int) (count % values.length)];
                boolean isCounted = isCounting;
                bytes += isCounted ? value.length : 0;
                producer.send(new ProducerRecord<>(topic, count, value), (result, error) -> {
                    exitOn(error);
                    if (isCounted) {
                        latencies.add((System.nanoTime() - dueNs) / 1000);
                    }
                });
            }
        }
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
            System.out.println(words[4].equals("idle") ? load.idle(number) : load.produce(number, Integer.parseInt(words[6]), words[7].equals("json")));
        }
    }
}
