import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Reads partition 0 of a topic from its start to its end. Arguments: bootstrap servers, the topic
 * and the number of rounds. Prints the number of records and the seconds of each round.
 */
public final class Restore {
    public static void main(String[] arguments) {
        for (int round = 0; round < Integer.parseInt(arguments[2]); round++) {
            restore(arguments[0], new TopicPartition(arguments[1], 0));
        }
    }

    private static void restore(String servers, TopicPartition partition) {
        var config = Map.<String, Object>of("bootstrap.servers", servers, "max.poll.records", 1000);
        var bytes = new ByteArrayDeserializer();
        long start = System.nanoTime();
        try (var consumer = new KafkaConsumer<>(config, bytes, bytes)) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            long records = 0;
            while (consumer.position(partition) < end) {
                records += consumer.poll(Duration.ofSeconds(1)).count();
            }
            System.out.println(records + " " + (System.nanoTime() - start) / 1e9);
        }
    }
}
