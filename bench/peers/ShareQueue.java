// SPDX-License-Identifier: Apache-2.0
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/**
 * The client of row K12: a share group works off a backlog of 100-byte records, with the clients' default settings.
 * Each input line is "BOOTSTRAP TOPIC CONSUMERS RECORDS SECONDS". The answer is a line of JSON with the number of records whose
 * acknowledgement the cluster has confirmed, and the time that this took.
 */
public class ShareQueue {
    final AtomicLong confirmed = new AtomicLong(), failed = new AtomicLong();
    final AtomicInteger joined = new AtomicInteger();
    final CompletableFuture<Void> started = new CompletableFuture<>();
    volatile boolean isOver;

    public static void main(String[] ignored) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null;) {
            String[] words = line.split(" ");
            new ShareQueue().run(words[0], words[1], Integer.parseInt(words[2]), Long.parseLong(words[3]), Long.parseLong(words[4]));
        }
    }

    void run(String bootstrap, String topic, int consumers, long records, long seconds) throws Exception {
        var threads = new ArrayList<Thread>();
        for (int index = 0; index < consumers; index++) {
            threads.add(new Thread(() -> consume(bootstrap, topic)));
        }
        threads.forEach(Thread::start);
        var record = new ProducerRecord<byte[], byte[]>(topic, 0, null, new byte[100]);
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap), new ByteArraySerializer(), new ByteArraySerializer())) {
            while (joined.get() < consumers) { // Joining takes Kafka seconds, which must not count.
                producer.send(record).get();
                Thread.sleep(20);
            }
            for (long count = 0; count < records; count++) {
                producer.send(record);
            }
        }
        long begin = System.nanoTime();
        confirmed.set(0);
        started.complete(null);
        // The last acknowledgements are left out, because they travel with fetches that wait for more records.
        while (confirmed.get() < records * 0.95 && System.nanoTime() - begin < seconds * 1e9) {
            Thread.sleep(5);
        }
        String result = "{\"records\": %d, \"failed\": %d, \"ns\": %d}".formatted(confirmed.get(), failed.get(), System.nanoTime() - begin);
        isOver = true;
        for (Thread thread : threads) {
            thread.join();
        }
        System.out.println(result);
    }

    void consume(String bootstrap, String topic) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", topic);
        try (var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.setAcknowledgementCommitCallback(
                (offsets, error) -> offsets.values().forEach(some -> (error == null ? confirmed : failed).addAndGet(some.size())));
            consumer.subscribe(List.of(topic));
            while (consumer.poll(Duration.ofMillis(100)).isEmpty()) {
                // Only a record proves that this consumer has its assignment.
            }
            consumer.commitSync(); // A lock that is held while the backlog is written could expire.
            joined.incrementAndGet();
            started.join(); // Leaves the next records to the other consumers.
            while (!isOver) {
                consumer.poll(Duration.ofMillis(100));
            }
        }
    }
}
