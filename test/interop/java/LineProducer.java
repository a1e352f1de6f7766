// SPDX-License-Identifier: Apache-2.0
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** A producer for reused_sequences.py, which describes its arguments, input and output. */
public class LineProducer {
    public static void main(String[] args) throws Exception {
        String topic = args[1], id = args[2];
        boolean isTransactional = !id.isEmpty();
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", args[0]));
        if (isTransactional) {
            settings.put("transactional.id", id);
        }
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            if (isTransactional) {
                producer.initTransactions();
            }
            for (String line; (line = IO.readln()) != null;) {
                if (isTransactional) {
                    producer.beginTransaction();
                }
                try {
                    for (String value : line.split(" ")) {
                        producer.send(new ProducerRecord<>(topic, value)).get();
                    }
                    if (isTransactional) {
                        producer.commitTransaction();
                    }
                    IO.println("ok");
                } catch (ExecutionException error) {
                    if (isTransactional) {
                        producer.abortTransaction();
                    }
                    IO.println("failed: " + error.getCause());
                }
            }
        }
    }
}
