import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Commits transactions of 100 records of 1 KiB over 4 partitions. Arguments: the number of rounds,
 * then pairs of bootstrap servers and a topic. Prints a line for each round, with the transactions
 * a second of each pair.
 */
public final class TransactionRate {
    public static void main(String[] arguments) {
        for (int round = 0; round < Integer.parseInt(arguments[0]); round++) {
            for (int at = 1; at < arguments.length; at += 2) {
                System.out.print(rate(arguments[at], arguments[at + 1]) + " ");
            }
            System.out.println();
        }
    }

    private static double rate(String servers, String topic) {
        var config = Map.<String, Object>of(
                "bootstrap.servers", servers, "transactional.id", topic, "batch.size", 64 << 10);
        var bytes = new ByteArraySerializer();
        try (var producer = new KafkaProducer<>(config, bytes, bytes)) {
            producer.initTransactions();
            producer.partitionsFor(topic);
            long start = System.nanoTime();
            int count = 0;
            for (; System.nanoTime() - start < 1e9; count++) {
                producer.beginTransaction();
                for (int record = 0; record < 100; record++) {
                    producer.send(new ProducerRecord<>(topic, record % 4, null, new byte[1024]));
                }
                producer.commitTransaction();
            }
            return count * 1e9 / (System.nanoTime() - start);
        }
    }
}
