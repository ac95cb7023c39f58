import java.util.HashMap;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Produces records of 1 KiB at full speed, so that one warm JVM can measure several brokers in turn.
 *
 * <p>Each line of input is {@code BOOTSTRAP TOPIC RECORDS [SETTING=VALUE...]}. The line of output
 * has the seconds until all of those records were acknowledged.
 */
public final class Bursts {
    private static final byte[] VALUE = new byte[1024];

    private Bursts() {}

    public static void main(String[] arguments) {
        new Random(1).nextBytes(VALUE);
        Map<String, KafkaProducer<byte[], byte[]>> producers = new HashMap<>();
        Scanner input = new Scanner(System.in);
        while (input.hasNextLine()) {
            String line = input.nextLine();
            String[] words = line.split(" ");
            var producer = producers.computeIfAbsent(line, _ -> connect(words));
            System.out.println(burst(producer, words[1], Integer.parseInt(words[2])));
        }
        producers.values().forEach(KafkaProducer::close);
    }

    private static KafkaProducer<byte[], byte[]> connect(String[] words) {
        Map<String, Object> settings = new HashMap<>();
        settings.put("bootstrap.servers", words[0]);
        for (int index = 3; index < words.length; index++) {
            String[] setting = words[index].split("=", 2);
            settings.put(setting[0], setting[1]);
        }
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private static double burst(KafkaProducer<byte[], byte[]> producer, String topic, int records) {
        long began = System.nanoTime();
        for (int sent = 0; sent < records; sent++) {
            producer.send(new ProducerRecord<>(topic, VALUE), (_, error) -> exitOn(error));
        }
        producer.flush();
        return (System.nanoTime() - began) / 1e9;
    }

    private static void exitOn(Exception error) {
        if (error != null) {
            error.printStackTrace();
            System.exit(1);
        }
    }
}
