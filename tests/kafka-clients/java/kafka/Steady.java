import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Usage: SECONDS ADDRESS... Sends 10,000 records of 1 KiB a second to each broker in turn. Prints
 * the microseconds from when a record was due until a consumer had it.
 */
public final class Steady {
    private static final int RATE = 10_000;
    private static final long INTERVAL_NANOS = 1_000_000_000L / RATE;
    private static final int WARM_UP_RECORDS = 3 * RATE;
    private static final TopicPartition PARTITION = new TopicPartition("steady", 0);

    private Steady() {}

    public static void main(String[] arguments) {
        int count = Integer.parseInt(arguments[0]) * RATE;
        for (String address : Arrays.copyOfRange(arguments, 1, arguments.length)) {
            long[] all = measure(Map.of("bootstrap.servers", address), WARM_UP_RECORDS + count);
            long[] sorted = Arrays.stream(all).skip(WARM_UP_RECORDS).sorted().toArray();
            System.out.printf("{\"p50\": %d, \"p99\": %d, \"p999\": %d, \"max\": %d}%n",
                    sorted[count / 2], sorted[count / 100 * 99], sorted[count / 1000 * 999],
                    sorted[count - 1]);
        }
    }

    private static long[] measure(Map<String, Object> config, int count) {
        var out = new ByteArraySerializer();
        var in = new ByteArrayDeserializer();
        try (var producer = new KafkaProducer<>(config, out, out);
                var consumer = new KafkaConsumer<>(config, in, in)) {
            consumer.assign(List.of(PARTITION));
            consumer.position(PARTITION);
            long start = System.nanoTime();
            var sending = CompletableFuture.runAsync(() -> send(producer, start, count));
            long[] latencies = new long[count];
            int next = 0;
            while (next < count && !sending.isCompletedExceptionally()) {
                int end = next + consumer.poll(Duration.ofSeconds(1)).count();
                for (long now = System.nanoTime(); next < end; next++) {
                    latencies[next] = (now - start - next * INTERVAL_NANOS) / 1000;
                }
            }
            sending.join();
            return latencies;
        }
    }

    private static void send(KafkaProducer<byte[], byte[]> producer, long start, int count) {
        byte[] value = new byte[1024];
        new Random(1).nextBytes(value);
        for (int number = 0; number < count; number++) {
            LockSupport.parkNanos(start + number * INTERVAL_NANOS - System.nanoTime());
            producer.send(new ProducerRecord<>(PARTITION.topic(), value));
        }
    }
}
