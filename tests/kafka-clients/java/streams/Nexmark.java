import static com.fasterxml.jackson.databind.DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Properties;
import java.util.concurrent.Callable;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.KTable;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.Repartitioned;
import org.apache.kafka.streams.kstream.SessionWindows;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.Windowed;
import org.apache.kafka.streams.processor.api.ContextualFixedKeyProcessor;
import org.apache.kafka.streams.processor.api.FixedKeyRecord;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.Stores;

/**
 * The queries of tests/benchmarks/src/bin/nexmark in Kafka Streams, exactly once.
 * Arguments: bootstrap servers, the query, the directory of the stores, and application ids.
 *
 * <p>The applications run one after the other in this JVM, so that all but the first find it warm.
 * Each runs while the file {@code ID.run} exists in the directory.
 */
public final class Nexmark {
    public record Person(long id, String name, String extra) {}

    public record Auction(long id, long seller, String extra) {}

    /** The columns that q0 and q1 select. */
    public record Bid(long auction, long bidder, long price, long time, String extra) {
        Bid inEuros() {
            return new Bid(auction, bidder, price * 908 / 1000, time, extra);
        }
    }

    public record Offer(long auction, long price) {}

    public record Interest(long auction, long bidder) {}

    public record Score(long value, String auction) {}

    private static final ObjectMapper JSON = new ObjectMapper().disable(FAIL_ON_UNKNOWN_PROPERTIES);
    private static final Serde<String> TEXT = Serdes.String();
    private static final TimeWindows WINDOWS =
            TimeWindows.ofSizeAndGrace(Duration.ofSeconds(10), Duration.ofSeconds(1));
    private static final Duration SPAN = Duration.ofSeconds(10);
    private static final Duration POLL_INTERVAL = Duration.ofMillis(50);

    private final StreamsBuilder builder = new StreamsBuilder();

    private Nexmark() {}

    public static void main(String[] arguments) throws InterruptedException {
        for (var app : Arrays.copyOfRange(arguments, 3, arguments.length)) {
            var signal = Path.of(arguments[2], app + ".run");
            while (!Files.exists(signal)) {
                Thread.sleep(POLL_INTERVAL);
            }
            var nexmark = new Nexmark();
            nexmark.build(arguments[1], app + "-results");
            var config = config(arguments[0], app, arguments[2]);
            try (var streams = new KafkaStreams(nexmark.builder.build(), config)) {
                streams.start();
                while (Files.exists(signal)) {
                    Thread.sleep(POLL_INTERVAL);
                }
            }
            System.out.println(app + " has closed");
        }
    }

    private static Properties config(String bootstrap, String app, String directory) {
        var config = new Properties();
        config.put("bootstrap.servers", bootstrap);
        config.put("application.id", app);
        config.put("state.dir", directory);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.LongSerde.class);
        // The cache of highwater-streams, and batches that favour throughput.
        config.put("statestore.cache.max.bytes", 256 << 20);
        config.put("producer.batch.size", 256 << 10);
        return config;
    }

    private void build(String query, String results) {
        switch (query) {
            case "q0" -> read("bids", Bid.class).to(results, as(Bid.class));
            case "q1" -> read("bids", Bid.class).mapValues(Bid::inEuros).to(results, as(Bid.class));
            case "q2" -> read("bids", Offer.class)
                    .filter((key, offer) -> offer.auction() % 123 == 0)
                    .to(results, as(Offer.class));
            case "q5" -> greatest(read("bids", Offer.class)
                    .groupByKey()
                    .windowedBy(WINDOWS.advanceBy(Duration.ofSeconds(2)))
                    .count(), results);
            case "q7" -> greatest(read("bids", Offer.class)
                    .mapValues(Offer::price)
                    .groupByKey()
                    .windowedBy(WINDOWS)
                    .reduce(Math::max), results);
            case "q8" -> newSellers().to(results, as(String.class));
            case "q11" -> bidsPerSession().to(results, as(Long.class));
            case "dedup" -> firstBids().to(results, as(Interest.class));
            default -> throw new IllegalArgumentException("there is no query " + query);
        }
    }

    private static void greatest(KTable<Windowed<String>, Long> values, String results) {
        values.suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
                .toStream()
                .map((key, value) -> KeyValue.pair(
                        Long.toString(key.window().end()), new Score(value, key.key())))
                .groupByKey(Grouped.with(TEXT, json(Score.class)))
                .reduce((one, other) -> one.value() >= other.value() ? one : other)
                .toStream()
                .to(results, as(Score.class));
    }

    private KStream<String, String> newSellers() {
        var names = read("persons", Person.class).mapValues(Person::name);
        var sales = read("auctions", Auction.class)
                .map((key, auction) -> KeyValue.pair(Long.toString(auction.seller()), "+"))
                .repartition(Repartitioned.with(TEXT, TEXT));
        // No watermark passes a repartition topic, so only a long grace period loses no sale.
        var windows = TimeWindows.ofSizeAndGrace(Duration.ofSeconds(10), Duration.ofHours(1));
        return names.merge(sales)
                .groupByKey(Grouped.with(TEXT, TEXT))
                .windowedBy(windows)
                .reduce((seen, next) -> seen.contains(next) ? seen : seen + next)
                .toStream((key, seen) -> key.key())
                .filter((key, seen) -> seen.contains("+") && seen.length() > 1)
                .mapValues(seen -> seen.replace("+", ""));
    }

    private KStream<String, Long> bidsPerSession() {
        return read("bids", Interest.class)
                .map((key, interest) -> KeyValue.pair(Long.toString(interest.bidder()), 1L))
                .groupByKey(Grouped.with(TEXT, Serdes.Long()))
                .windowedBy(SessionWindows.ofInactivityGapAndGrace(SPAN, Duration.ofSeconds(1)))
                .count()
                .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
                .toStream((key, count) -> key.key());
    }

    private KStream<String, Interest> firstBids() {
        var supplier = Stores.persistentKeyValueStore(Deduplicate.STORE);
        builder.addStateStore(
                Stores.keyValueStoreBuilder(supplier, TEXT, Serdes.Long()).withCachingEnabled());
        return read("bids", Interest.class)
                .selectKey((key, interest) -> interest.auction() + "/" + interest.bidder())
                .repartition(Repartitioned.with(TEXT, json(Interest.class)))
                .processValues(Deduplicate::new, Deduplicate.STORE);
    }

    /** Kafka Streams has no such operator. This one saves the work of removing old keys. */
    private static final class Deduplicate
            extends ContextualFixedKeyProcessor<String, Interest, Interest> {
        static final String STORE = "passed";

        @Override
        public void process(FixedKeyRecord<String, Interest> bid) {
            KeyValueStore<String, Long> passed = context().getStateStore(STORE);
            var last = passed.get(bid.key());
            if (last == null || bid.timestamp() - last >= SPAN.toMillis()) {
                passed.put(bid.key(), bid.timestamp());
                context().forward(bid);
            }
        }
    }

    private <T> KStream<String, T> read(String topic, Class<T> type) {
        return builder.stream(topic, Consumed.with(TEXT, json(type)));
    }

    private static <T> Produced<String, T> as(Class<T> type) {
        return Produced.with(TEXT, json(type));
    }

    private static <T> Serde<T> json(Class<T> type) {
        var reader = JSON.readerFor(type);
        var writer = JSON.writerFor(type);
        return Serdes.serdeFrom(
                (topic, value) -> unchecked(() -> writer.writeValueAsBytes(value)),
                (topic, bytes) -> unchecked(() -> reader.<T>readValue(bytes)));
    }

    private static <T> T unchecked(Callable<T> call) {
        try {
            return call.call();
        } catch (Exception cause) {
            throw new IllegalStateException(cause);
        }
    }
}
