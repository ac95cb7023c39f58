import java.time.Duration;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Reads new records of a topic's first partitions until it is killed. Arguments: bootstrap servers,
 * the topic and the number of partitions. Prints each value.
 */
public final class Drain {
    public static void main(String[] arguments) {
        var config = Map.<String, Object>of("bootstrap.servers", arguments[0]);
        var bytes = new ByteArrayDeserializer();
        var indexes = IntStream.range(0, Integer.parseInt(arguments[2]));
        var partitions = indexes.mapToObj(index -> new TopicPartition(arguments[1], index));
        try (var consumer = new KafkaConsumer<>(config, bytes, bytes)) {
            consumer.assign(partitions.toList());
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(new String(record.value()));
                }
            }
        }
    }
}
