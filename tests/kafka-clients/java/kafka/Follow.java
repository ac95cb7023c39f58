import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Reads a topic with one partition until it is killed: in a group and from a stored offset, each at
 * both isolation levels. Arguments: bootstrap servers, the topic, the prefix of the groups' names
 * and the stored offset. Prints each value after the name of its reader. A reader never resets its
 * offset, and prints the error that ends it.
 */
public final class Follow {
    public static void main(String[] arguments) {
        for (var isolation : List.of("committed", "uncommitted")) {
            for (var mode : List.of("group", "offset")) {
                new Thread(() -> follow(arguments, mode, isolation)).start();
            }
        }
    }

    private static void follow(String[] arguments, String mode, String isolation) {
        var config = Map.<String, Object>of(
                "bootstrap.servers", arguments[0],
                "group.id", arguments[2] + "-" + isolation,
                "enable.auto.commit", mode.equals("group"),
                "isolation.level", "read_" + isolation,
                "auto.offset.reset", "none");
        var text = new StringDeserializer();
        var name = mode + "-" + isolation;
        try (var consumer = new KafkaConsumer<>(config, text, text)) {
            if (mode.equals("group")) {
                consumer.subscribe(List.of(arguments[1]));
            } else {
                var partition = new TopicPartition(arguments[1], 0);
                consumer.assign(List.of(partition));
                consumer.seek(partition, Long.parseLong(arguments[3]));
            }
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(name + " " + record.value());
                }
            }
        } catch (RuntimeException error) {
            System.out.println(name + " " + error);
        }
    }
}
