// SPDX-License-Identifier: Apache-2.0
import java.time.Duration;
import java.util.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.StateRestoreListener;

/** A Kafka Streams application that counts the words in a topic. Its arguments are a properties file and the input and output topics. */
public class WordCount {
    public static void main(String[] arguments) throws Exception {
        var builder = new StreamsBuilder();
        var words = builder.stream(arguments[1], Consumed.with(Serdes.String(), Serdes.String()))
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word, Grouped.with("words", Serdes.String(), Serdes.String()));
        words.count(Materialized.as("counts")).toStream().mapValues(count -> count.toString())
            .to(arguments[2], Produced.with(Serdes.String(), Serdes.String()));
        // The changelog of a windowed store is both compacted and subject to retention.
        words.windowedBy(TimeWindows.ofSizeWithNoGrace(Duration.ofHours(1))).count(Materialized.as("hourly"));

        Properties properties = Utils.loadProps(arguments[0]);
        properties.put(StreamsConfig.TOPOLOGY_OPTIMIZATION_CONFIG, StreamsConfig.OPTIMIZE);
        var streams = new KafkaStreams(builder.build(properties), properties);
        streams.setGlobalStateRestoreListener(new StateRestoreListener() {
            public void onRestoreStart(TopicPartition partition, String store, long start, long end) {}

            public void onBatchRestored(TopicPartition partition, String store, long end, long count) {}

            public void onRestoreEnd(TopicPartition partition, String store, long count) {
                System.out.println("restored " + count + " records of " + store);
            }
        });
        streams.start();
    }
}
