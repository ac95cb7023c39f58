import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Lets 20 share consumers of a new group accept the records of a topic. Measures two seconds, from
 * when each has had a record or half of them are gone. Arguments: the number of rounds, the topic,
 * its number of records, the acquire mode, the most records of a poll, then the bootstrap servers
 * of each cluster. Prints a line for each round, with the confirmed accepts a second of each.
 */
public final class ShareRate {
    private static final int WORKERS = 20;
    private static final int SECONDS = 2;

    private final String topic;
    private final Map<String, Object> config;
    private final CountDownLatch unaccepted;
    /** The workers that have had no record yet. */
    private final CountDownLatch joining = new CountDownLatch(WORKERS);
    private volatile boolean isOver;

    private ShareRate(String topic, int records, Map<String, Object> config) {
        this.topic = topic;
        this.config = config;
        this.unaccepted = new CountDownLatch(records);
    }

    public static void main(String[] arguments) throws Exception {
        for (int round = 0; round < Integer.parseInt(arguments[0]); round++) {
            for (int at = 5; at < arguments.length; at++) {
                var config = new HashMap<String, Object>();
                config.put("bootstrap.servers", arguments[at]);
                config.put("group.id", newGroup(arguments[at]));
                config.put("share.acquire.mode", arguments[3]);
                config.put("max.poll.records", arguments[4]);
                var run = new ShareRate(arguments[1], Integer.parseInt(arguments[2]), config);
                System.out.print(run.rate() + " ");
            }
            System.out.println();
        }
    }

    private static String newGroup(String servers) throws Exception {
        var group = new ConfigResource(ConfigResource.Type.GROUP, UUID.randomUUID().toString());
        var earliest = new ConfigEntry("share.auto.offset.reset", "earliest");
        var edits = List.of(new AlterConfigOp(earliest, AlterConfigOp.OpType.SET));
        try (var admin = Admin.create(Map.of("bootstrap.servers", servers))) {
            admin.incrementalAlterConfigs(Map.of(group, edits)).all().get();
        }
        return group.name();
    }

    private double rate() throws Exception {
        long half = unaccepted.getCount() / 2;
        var workers = new CompletableFuture<?>[WORKERS];
        for (int at = 0; at < WORKERS; at++) {
            workers[at] = CompletableFuture.runAsync(this::work, work -> new Thread(work).start());
        }
        // The workers do not pause for each other: Kafka stalls behind what one has fetched ahead.
        var failure = CompletableFuture.anyOf(workers);
        for (boolean isReady = false; !isReady && !failure.isDone(); ) {
            isReady = joining.await(10, TimeUnit.MILLISECONDS) || unaccepted.getCount() < half;
        }
        long before = unaccepted.getCount();
        long start = System.nanoTime();
        unaccepted.await(SECONDS, TimeUnit.SECONDS);
        double rate = (before - unaccepted.getCount()) * 1e9 / (System.nanoTime() - start);
        isOver = true;
        CompletableFuture.allOf(workers).join();
        return rate;
    }

    private void work() {
        var bytes = new ByteArrayDeserializer();
        try (var consumer = new KafkaShareConsumer<>(config, bytes, bytes)) {
            consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                if (error == null) {
                    offsets.values().forEach(all -> all.forEach(one -> unaccepted.countDown()));
                }
            });
            consumer.subscribe(Set.of(topic));
            for (int count = 0; count == 0 && !isOver; ) {
                count = consumer.poll(Duration.ofMillis(100)).count();
            }
            joining.countDown();
            while (!isOver) {
                consumer.poll(Duration.ofMillis(100));
            }
        }
    }
}
