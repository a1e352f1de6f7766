// SPDX-License-Identifier: Apache-2.0
// Pyralog for Testcontainers. Needs JDK 25, org.testcontainers:testcontainers and org.apache.kafka:kafka-clients.
import com.github.dockerjava.api.command.InspectContainerResponse;
import java.io.IOException;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.Wait;

public class PyralogContainer extends GenericContainer<PyralogContainer> {
    public PyralogContainer() {
        super("localhost/pyralog:0.5.0");
        withExposedPorts(9092, 9194);
        waitingFor(Wait.forHttp("/ready").forPort(9194));
    }

    public String getBootstrapServers() {
        return getHost() + ":" + getMappedPort(9092);
    }

    /** The port is known only now. */
    @Override
    protected void containerIsStarted(InspectContainerResponse info) {
        try {
            var result = execInContainer("pyralog", "config", "set", "network.kafka_advertised_address=" + getBootstrapServers());
            if (result.getExitCode() != 0) {
                throw new IllegalStateException(result.getStderr());
            }
        } catch (IOException | InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    static void main() throws Exception {
        try (var pyralog = new PyralogContainer()) {
            pyralog.start();
            Map<String, Object> settings = Map.of("bootstrap.servers", pyralog.getBootstrapServers());
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
                IO.println("wrote offset " + producer.send(new ProducerRecord<>("orders", "hello")).get().offset());
            }
        }
    }
}
