// SPDX-License-Identifier: Apache-2.0
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

void main() throws Exception {
    var config = new Properties();
    config.put("bootstrap.servers", "localhost:9092");

    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
        var result = producer.send(new ProducerRecord<>("orders", "order-17", "paid")).get();
        IO.println("produced at offset " + result.offset());
    }

    config.put("group.id", "billing");
    config.put("auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(List.of("orders"));
        for (var record : consumer.poll(Duration.ofMinutes(1))) {
            IO.println("consumed " + record.key() + ": " + record.value());
        }
        consumer.commitSync();
    }
}
