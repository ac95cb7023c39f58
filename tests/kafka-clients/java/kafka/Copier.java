import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Copies `input` to `output` exactly once, with version 2 of the transaction protocol. Arguments:
 * bootstrap servers and a transactional id.
 */
public final class Copier {
    public static void main(String[] arguments) throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            var features = admin.describeFeatures().featureMetadata().get().finalizedFeatures();
            if (features.get("transaction.version").maxVersionLevel() != 2) {
                throw new AssertionError(features);
            }
        }
        while (true) {
            try {
                copy(arguments[0], arguments[1]);
            } catch (KafkaException error) {
                System.out.println("starting over: " + error);
            }
        }
    }

    private static void copy(String bootstrap, String id) throws InterruptedException {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", bootstrap,
                "transactional.id", id,
                "transaction.timeout.ms", 10_000,
                "group.id", "copy",
                "session.timeout.ms", 6_000,
                "heartbeat.interval.ms", 300,
                "max.poll.records", 5,
                "isolation.level", "read_committed",
                "auto.offset.reset", "earliest",
                "enable.auto.commit", false);
        var reader = new StringDeserializer();
        var writer = new StringSerializer();
        try (var consumer = new KafkaConsumer<>(config, reader, reader);
                var producer = new KafkaProducer<>(config, writer, writer)) {
            producer.initTransactions();
            consumer.subscribe(List.of("input"));
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                if (records.isEmpty()) {
                    continue;
                }
                producer.beginTransaction();
                for (var record : records) {
                    producer.send(new ProducerRecord<>("output", record.key(), record.value()));
                }
                // Keeps the transaction open, so that most faults hit one.
                Thread.sleep(50);
                producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
                System.out.println("copied");
            }
        }
    }
}
