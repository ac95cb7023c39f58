import static com.fasterxml.jackson.databind.DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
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
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.Windowed;

/**
 * The queries of tests/benchmarks/src/bin/nexmark in Kafka Streams, exactly once.
 * Arguments: bootstrap servers, the query, the application's id, and the directory of its stores.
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

    public record Score(long value, String auction) {}

    private static final ObjectMapper JSON = new ObjectMapper().disable(FAIL_ON_UNKNOWN_PROPERTIES);
    private static final Serde<String> TEXT = Serdes.String();
    private static final TimeWindows WINDOWS =
            TimeWindows.ofSizeAndGrace(Duration.ofSeconds(10), Duration.ofSeconds(1));
    private static final StreamsBuilder BUILDER = new StreamsBuilder();

    public static void main(String[] arguments) {
        build(arguments[1], arguments[2] + "-results");
        var config = new Properties();
        config.put("bootstrap.servers", arguments[0]);
        config.put("application.id", arguments[2]);
        config.put("state.dir", arguments[3]);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.LongSerde.class);
        // The cache of highwater-streams, and batches that favour throughput.
        config.put("statestore.cache.max.bytes", 256 << 20);
        config.put("producer.batch.size", 256 << 10);
        new KafkaStreams(BUILDER.build(), config).start();
    }

    private static void build(String query, String results) {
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

    private static KStream<String, String> newSellers() {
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

    private static <T> KStream<String, T> read(String topic, Class<T> type) {
        return BUILDER.stream(topic, Consumed.with(TEXT, json(type)));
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
