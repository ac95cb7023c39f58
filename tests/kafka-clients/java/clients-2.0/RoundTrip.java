import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.AppInfoParser;

/**
 * Creates a topic, writes three transactions of which it aborts the second, and reads them in a
 * group. Arguments: bootstrap servers, and the name of topic, group and transactional id.
 */
public final class RoundTrip {
    private RoundTrip() {}

    public static void main(String[] arguments) throws Exception {
        String name = arguments[1];
        var config = new Properties();
        config.putAll(Map.of(
                "bootstrap.servers", arguments[0],
                "transactional.id", name,
                "compression.type", "lz4",
                "group.id", name,
                "auto.offset.reset", "earliest",
                "isolation.level", "read_committed"));
        System.out.println(AppInfoParser.getVersion());
        try (var admin = AdminClient.create(config)) {
            admin.createTopics(List.of(new NewTopic(name, 1, (short) 1))).all().get();
        }
        long start = System.currentTimeMillis();
        write(config, name, start);
        var text = new StringDeserializer();
        try (var consumer = new KafkaConsumer<>(config, text, text)) {
            consumer.subscribe(List.of(name));
            for (int read = 0; read < 2; ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(record.value());
                    read++;
                }
            }
            consumer.commitSync();
            var partition = new TopicPartition(name, 0);
            var last = consumer.offsetsForTimes(Map.of(partition, start + 2)).get(partition);
            System.out.println(last.timestamp() - start);
        }
    }

    private static void write(Properties config, String topic, long time) throws Exception {
        var text = new StringSerializer();
        try (var producer = new KafkaProducer<>(config, text, text)) {
            producer.initTransactions();
            for (String value : List.of("first", "aborted", "second")) {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(topic, 0, time++, value, value)).get();
                if (value.equals("aborted")) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                }
            }
        }
    }
}
