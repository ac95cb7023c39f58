import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A client of the ordeal. tests/ordeal/src/lines.rs says what it reads and prints. Argument:
 * `idempotent`, `transactional` or `group`.
 */
public final class Ordeal {
    private static final String TOPIC = setting("TOPIC");
    private static final int PARTITIONS = Integer.parseInt(setting("PARTITIONS"));
    private static final int MEMBERS = 2;
    /** Keeps each transaction open, so that most faults hit one. */
    private static final long OPEN_MS = 100;
    private static final long COMMIT_INTERVAL_NANOS = 1_000_000_000;
    private static final BlockingQueue<String[]> ORDERS = new LinkedBlockingQueue<>();

    private Ordeal() {}

    public static void main(String[] arguments) throws Exception {
        switch (arguments[0]) {
            case "idempotent" -> start(Ordeal::write);
            case "transactional" -> start(Ordeal::transact);
            case "group" -> {
                for (int number = 0; number < MEMBERS; number++) {
                    start(new Member(number));
                }
            }
            default -> throw new IllegalArgumentException(arguments[0]);
        }
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        input.lines().forEach(line -> ORDERS.add(line.split(" ")));
        Runtime.getRuntime().halt(0);
    }

    /** Runs a job in a thread. Its failure ends the process. */
    private static void start(Callable<Void> job) {
        new Thread(() -> {
            try {
                job.call();
            } catch (Throwable error) {
                error.printStackTrace();
                say("ended " + error.toString().replace('\n', ' '));
            }
            Runtime.getRuntime().halt(1);
        }).start();
    }

    private static String setting(String name) {
        return System.getenv("ORDEAL_" + name);
    }

    private static void say(String line) {
        System.out.print(line + "\n");
    }

    private static Map<String, Object> config(Map<String, Object> more) {
        var config = new HashMap<>(more);
        config.put("bootstrap.servers", setting("BROKERS"));
        config.put("security.protocol", "SASL_SSL");
        config.put("ssl.truststore.type", "PEM");
        config.put("ssl.truststore.location", setting("CA"));
        // SCRAM takes a cold JVM seconds on a busy machine. The other clients use it.
        config.put("sasl.mechanism", "PLAIN");
        config.put("sasl.jaas.config", String.format(
                "org.apache.kafka.common.security.plain.PlainLoginModule required"
                        + " username=\"%s\" password=\"%s\";",
                setting("USER"), setting("PASSWORD")));
        config.put("reconnect.backoff.max.ms", 500);
        config.put("request.timeout.ms", 15_000);
        config.put("metadata.max.age.ms", 5_000);
        return config;
    }

    private static KafkaProducer<String, String> producer(Map<String, Object> more) {
        return new KafkaProducer<>(config(more), new StringSerializer(), new StringSerializer());
    }

    private static Void write() throws InterruptedException {
        var producer = producer(Map.of("enable.idempotence", true));
        say("ready");
        while (true) {
            send(producer, ORDERS.take());
        }
    }

    private static Void transact() throws InterruptedException {
        var producer = producer(
                Map.of("transactional.id", setting("NAME"), "transaction.timeout.ms", 30_000));
        insist(producer::initTransactions);
        say("ready");
        while (true) {
            String[] order = ORDERS.take();
            producer.beginTransaction();
            try {
                send(producer, order);
                producer.flush();
                Thread.sleep(OPEN_MS);
                if (order[6].equals("commit")) {
                    insist(producer::commitTransaction);
                    say("committed " + order[1]);
                    continue;
                }
            } catch (KafkaException error) {
                // If the error is fatal, the abort fails too.
                error.printStackTrace();
            }
            insist(producer::abortTransaction);
            say("aborted " + order[1]);
        }
    }

    private static void insist(Runnable call) {
        while (true) {
            try {
                call.run();
                return;
            } catch (TimeoutException error) {
                error.printStackTrace();
            }
        }
    }

    private static void send(KafkaProducer<String, String> producer, String[] order) {
        int size = Integer.parseInt(order[2]);
        for (int partition = 0; partition < PARTITIONS; partition++) {
            var answers = new Answers(order[1] + " " + partition, size);
            String prefix = order[0] + " " + order[1] + " " + partition + " ";
            for (int index = 0; index < size; index++) {
                String value = prefix + index;
                producer.send(new ProducerRecord<>(TOPIC, partition, null, value), answers);
            }
        }
        String value = order[5].equals("-") ? null : order[5];
        int partition = Integer.parseInt(order[3]);
        var row = new ProducerRecord<>(setting("TABLE"), partition, order[4], value);
        producer.send(row, new Answers(order[1] + " " + PARTITIONS, 1));
    }

    /** The answers for a round's records in one partition. */
    private static final class Answers implements Callback {
        private final String slot;
        private final int count;
        private int answered;
        private long first;
        private String failure;

        Answers(String slot, int count) {
            this.slot = slot;
            this.count = count;
        }

        @Override
        public synchronized void onCompletion(RecordMetadata stored, Exception error) {
            if (error != null) {
                failure = error.getClass().getSimpleName();
            } else if (answered == 0) {
                first = stored.offset();
            }
            if (++answered == count) {
                say(failure != null
                        ? "failed " + slot + " " + failure
                        : "acked " + slot + " " + first + " " + stored.offset());
            }
        }
    }

    /** A member of a group of KIP-848. */
    private static final class Member implements Callable<Void>, ConsumerRebalanceListener {
        private final int number;
        private final Map<TopicPartition, OffsetAndMetadata> uncommitted = new HashMap<>();

        Member(int number) {
            this.number = number;
        }

        @Override
        public Void call() {
            var config = config(Map.of(
                    "group.id", setting("NAME"),
                    "group.protocol", "consumer",
                    "isolation.level", "read_committed",
                    "auto.offset.reset", "earliest",
                    "max.poll.records", 10_000,
                    "enable.auto.commit", false));
            var text = new StringDeserializer();
            var consumer = new KafkaConsumer<>(config, text, text);
            consumer.subscribe(List.of(TOPIC), this);
            long due = System.nanoTime();
            while (true) {
                var records = consumer.poll(Duration.ofMillis(200));
                records.partitions().forEach(partition -> report(records.records(partition)));
                uncommitted.putAll(records.nextOffsets());
                if (System.nanoTime() > due && !uncommitted.isEmpty()) {
                    commit(consumer);
                    due = System.nanoTime() + COMMIT_INTERVAL_NANOS;
                }
            }
        }

        private void report(List<ConsumerRecord<String, String>> records) {
            for (int at = 0, count; at < records.size(); at += count) {
                var first = records.get(at);
                int cut = first.value().lastIndexOf(' ') + 1;
                String prefix = first.value().substring(0, cut);
                long index = Long.parseLong(first.value().substring(cut));
                count = 1;
                while (at + count < records.size()
                        && records.get(at + count).offset() == first.offset() + count
                        && records.get(at + count).value().equals(prefix + (index + count))) {
                    count++;
                }
                say("read " + number + " " + first.partition() + " " + first.offset() + " " + count
                        + " " + first.value());
            }
        }

        private void commit(KafkaConsumer<String, String> consumer) {
            var offsets = Map.copyOf(uncommitted);
            try {
                consumer.commitSync(offsets, Duration.ofSeconds(5));
                offsets.forEach((at, to) -> say("stored " + at.partition() + " " + to.offset()));
                uncommitted.clear();
            } catch (CommitFailedException | RetriableException error) {
                System.err.println(error);
            }
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            partitions.forEach(each -> say("assigned " + number + " " + each.partition()));
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            partitions.forEach(uncommitted::remove);
        }
    }
}
