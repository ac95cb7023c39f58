import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Tests with the share consumer. Arguments: bootstrap servers, an empty topic with one partition, a
 * group that begins at the first record, and the name of a public method. A delivery is written as
 * its value and its count, such as {@code a#2}.
 */
public record ShareScenarios(String bootstrap, String topic, String group) {
    private static final Map<String, Object> EXPLICIT =
            Map.of("share.acknowledgement.mode", "explicit");

    public static void main(String[] arguments) throws Exception {
        var scenarios = new ShareScenarios(arguments[0], arguments[1], arguments[2]);
        ShareScenarios.class.getMethod(arguments[3]).invoke(scenarios);
    }

    public void theNextPollAcceptsImplicitly() {
        produce("a", "b");
        try (var consumer = consumer(Map.of())) {
            Scenarios.expect("first", names(poll(consumer)), "a#1 b#1");
            produce("c");
            Scenarios.expect("second", names(poll(consumer)), "c#1");
        }
        try (var consumer = consumer(Map.of())) {
            Scenarios.expect("what closing released", names(poll(consumer)), "c#2");
        }
    }

    public void onlyAReleasedRecordComesAgain() {
        produce("a", "b", "c");
        try (var consumer = consumer(EXPLICIT)) {
            settle(consumer, "a#1 b#1 c#1", ACCEPT, RELEASE, REJECT);
            settle(consumer, "b#2", ACCEPT);
            produce("d");
            settle(consumer, "d#1", ACCEPT);
        }
    }

    public void onlyTheRecordLimitSplitsABatch() {
        produce("a", "b", "c");
        try (var consumer = consumer(Map.of("max.poll.records", 2))) {
            Scenarios.expect("whole", names(poll(consumer)), "a#1 b#1 c#1");
            commit(consumer);
        }
        produce("d", "e", "f");
        var limited = Map.<String, Object>of(
                "max.poll.records", 2, "share.acquire.mode", "record_limit");
        try (var consumer = consumer(limited)) {
            Scenarios.expect("limited", names(poll(consumer)), "d#1 e#1");
            Scenarios.expect("the rest", names(poll(consumer)), "f#1");
        }
    }

    public void aRenewedRecordStaysInItsDelivery() {
        produce("a", "b");
        try (var consumer = consumer(EXPLICIT)) {
            settle(consumer, "a#1 b#1", RENEW, ACCEPT);
            Scenarios.expect("lock", consumer.acquisitionLockTimeoutMs(), Optional.of(30_000));
            // Without a commit, the renewal travels with a fetch.
            consumer.acknowledge(poll(consumer).get(0), RENEW);
            settle(consumer, "a#1", ACCEPT);
        }
    }

    /** With a delivery limit of 2. */
    public void oneRecordIsRejectedAndOneExhausted() {
        produce("a", "b", "c");
        try (var consumer = consumer(EXPLICIT)) {
            settle(consumer, "a#1 b#1 c#1", REJECT, ACCEPT, RELEASE);
            settle(consumer, "c#2", RELEASE);
        }
    }

    /** With order by key. */
    public void aRetryIsNotOvertakenByItsKey() {
        produce("a1", "a2", "b1", "b2");
        try (var consumer = consumer(EXPLICIT)) {
            settle(consumer, "a1#1 b1#1", RELEASE, ACCEPT);
            settle(consumer, "a1#2 b2#1", ACCEPT, ACCEPT);
            settle(consumer, "a2#1", ACCEPT);
        }
    }

    /** Writes one batch. The key of a value is its first letter. */
    private void produce(String... values) {
        var config = Map.<String, Object>of("bootstrap.servers", bootstrap, "linger.ms", 60_000);
        var text = new StringSerializer();
        try (var producer = new KafkaProducer<>(config, text, text)) {
            for (var value : values) {
                producer.send(new ProducerRecord<>(topic, 0, value.substring(0, 1), value));
            }
        }
    }

    private KafkaShareConsumer<String, String> consumer(Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        config.put("bootstrap.servers", bootstrap);
        config.put("group.id", group);
        config.put("fetch.max.wait.ms", 100);
        var text = new StringDeserializer();
        var consumer = new KafkaShareConsumer<>(config, text, text);
        consumer.subscribe(Set.of(topic));
        return consumer;
    }

    /** Expects these deliveries from one poll, and commits a verdict for each. */
    private static void settle(
            KafkaShareConsumer<String, String> consumer, String names, AcknowledgeType... types) {
        var records = poll(consumer);
        Scenarios.expect("deliveries", names(records), names);
        for (int at = 0; at < types.length; at++) {
            consumer.acknowledge(records.get(at), types[at]);
        }
        commit(consumer);
    }

    private static void commit(KafkaShareConsumer<String, String> consumer) {
        var errors = List.copyOf(consumer.commitSync().values());
        Scenarios.expect("errors", errors, List.of(Optional.empty()));
    }

    /** The records of the first poll that has any. */
    private static List<ConsumerRecord<String, String>> poll(
            KafkaShareConsumer<String, String> consumer) {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        while (records.isEmpty()) {
            consumer.poll(Duration.ofSeconds(1)).forEach(records::add);
        }
        return records;
    }

    private static String names(List<ConsumerRecord<String, String>> records) {
        var names = records.stream().map(it -> it.value() + "#" + it.deliveryCount().orElseThrow());
        return String.join(" ", names.toList());
    }
}
