// SPDX-License-Identifier: Apache-2.0
// Starts the image in the first argument with Testcontainers' module for apache/kafka, and prints a record that it has read back.
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

public class KafkaModule {
    public static void main(String[] arguments) throws Exception {
        try (var kafka = new KafkaContainer(DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("apache/kafka"))) {
            kafka.start();
            Map<String, Object> settings = Map.of("bootstrap.servers", kafka.getBootstrapServers(), "group.id", "test", "auto.offset.reset", "earliest");
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                 var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                producer.send(new ProducerRecord<>("orders", "hello")).get();
                consumer.subscribe(List.of("orders"));
                consumer.poll(Duration.ofSeconds(120)).forEach(record -> System.out.println("read " + record.value()));
            }
        }
    }
}
