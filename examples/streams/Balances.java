// SPDX-License-Identifier: Apache-2.0
import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Sums the topic "transfers" into the table "balances", exactly once.
 *
 * <p>The arguments are Kafka Streams settings, such as bootstrap.servers=localhost:9092.
 */
public class Balances {
    /** Turns "FROM TO AMOUNT" into a debit and a credit. Other records are skipped. */
    static List<KeyValue<String, Long>> postings(String key, String transfer) {
        if (transfer == null || !transfer.matches("\\S+ \\S+ \\d{1,12}")) {
            return List.of();
        }
        String[] fields = transfer.split(" ");
        long amount = Long.parseLong(fields[2]);
        return List.of(KeyValue.pair(fields[0], -amount), KeyValue.pair(fields[1], amount));
    }

    public static void main(String[] arguments) {
        var builder = new StreamsBuilder();
        builder.stream("transfers", Consumed.with(Serdes.String(), Serdes.String()))
            .flatMap(Balances::postings)
            .groupByKey(Grouped.with("postings", Serdes.String(), Serdes.Long()))
            .reduce(Long::sum, Materialized.as("sums"))
            .toStream()
            .mapValues(balance -> "{\"balance\":" + balance + "}")
            .to("balances", Produced.with(Serdes.String(), Serdes.String()));

        var settings = new Properties();
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "bank");
        settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        for (String argument : arguments) {
            String[] setting = argument.split("=", 2);
            settings.put(setting[0], setting[1]);
        }
        var streams = new KafkaStreams(builder.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
