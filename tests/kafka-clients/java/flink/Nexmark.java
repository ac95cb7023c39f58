import static com.fasterxml.jackson.databind.DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import java.io.IOException;
import java.time.Duration;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.AbstractDeserializationSchema;
import org.apache.flink.api.java.functions.KeySelector;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.windowing.assigners.SlidingEventTimeWindows;
import org.apache.flink.streaming.api.windowing.assigners.TumblingEventTimeWindows;
import org.apache.kafka.clients.producer.ProducerRecord;

/**
 * The queries of tests/benchmarks/src/bin/nexmark in Flink, exactly once, to the end of the input.
 * Arguments: bootstrap servers, the query, the job's name, and the directory of its checkpoints.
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

    public record Score(long value, long auction) {
        Score max(Score other) {
            return value >= other.value ? this : other;
        }
    }

    public record Seller(long id, String name, boolean hasSold) {
        Seller merge(Seller other) {
            return new Seller(id, name == null ? other.name : name, hasSold || other.hasSold);
        }
    }

    private static final ObjectMapper JSON = new ObjectMapper().disable(FAIL_ON_UNKNOWN_PROPERTIES);
    private static final Duration WINDOW = Duration.ofSeconds(10);
    private static final Duration SLIDE = Duration.ofSeconds(2);

    private final String bootstrap;
    private final String job;
    private final StreamExecutionEnvironment flink;

    private Nexmark(String bootstrap, String job, String checkpoints) {
        this.bootstrap = bootstrap;
        this.job = job;
        // State on the heap, no copies between operators and no Kryo favour throughput.
        flink = StreamExecutionEnvironment.createLocalEnvironment(1, Configuration.fromMap(Map.of(
                "execution.checkpointing.interval", "1 s",
                "execution.checkpointing.dir", "file://" + checkpoints,
                "state.backend.type", "hashmap",
                "pipeline.object-reuse", "true",
                "pipeline.generic-types", "false",
                "restart-strategy.type", "none",
                "jobmanager.bind-host", "127.0.0.1",
                "rest.bind-address", "127.0.0.1")));
    }

    public static void main(String[] arguments) throws Exception {
        new Nexmark(arguments[0], arguments[2], arguments[3]).run(arguments[1]);
    }

    private void run(String query) throws Exception {
        switch (query) {
            case "q0" -> write(read("bids", Bid.class), Bid::auction);
            case "q1" -> write(read("bids", Bid.class).map(bid -> bid.inEuros()), Bid::auction);
            case "q2" -> write(
                    read("bids", Offer.class).filter(offer -> offer.auction() % 123 == 0),
                    Offer::auction);
            case "q5" -> writeGreatest(SLIDE, read("bids", Offer.class)
                    .map(offer -> new Score(1, offer.auction()))
                    .keyBy(Score::auction)
                    .window(SlidingEventTimeWindows.of(WINDOW, SLIDE))
                    .reduce((one, other) -> new Score(one.value() + other.value(), one.auction())));
            case "q7" -> writeGreatest(WINDOW, read("bids", Offer.class)
                    .map(offer -> new Score(offer.price(), offer.auction()))
                    .keyBy(Score::auction)
                    .window(TumblingEventTimeWindows.of(WINDOW))
                    .reduce(Score::max));
            case "q8" -> write(newSellers(), Seller::id);
            default -> throw new IllegalArgumentException("there is no query " + query);
        }
        flink.execute(job);
    }

    private void writeGreatest(Duration period, DataStream<Score> scores) {
        write(scores.windowAll(TumblingEventTimeWindows.of(period)).reduce(Score::max), any -> 0L);
    }

    private DataStream<Seller> newSellers() {
        var sales = read("auctions", Auction.class)
                .map(auction -> new Seller(auction.seller(), null, true));
        return read("persons", Person.class)
                .map(person -> new Seller(person.id(), person.name(), false))
                .union(sales)
                .keyBy(Seller::id)
                .window(TumblingEventTimeWindows.of(WINDOW))
                .reduce(Seller::merge)
                .filter(seller -> seller.name() != null && seller.hasSold());
    }

    private <T> DataStream<T> read(String topic, Class<T> type) {
        var source = KafkaSource.<T>builder()
                .setBootstrapServers(bootstrap)
                .setTopics(topic)
                .setProperty("isolation.level", "read_committed")
                .setStartingOffsets(OffsetsInitializer.earliest())
                .setBounded(OffsetsInitializer.latest())
                .setValueOnlyDeserializer(new Json<>(type));
        var watermarks = WatermarkStrategy.<T>forBoundedOutOfOrderness(Duration.ofSeconds(1));
        return flink.fromSource(source.build(), watermarks, topic);
    }

    private <T> void write(DataStream<T> results, KeySelector<T, Long> key) {
        var topic = job + "-results";
        KafkaRecordSerializationSchema<T> records = (value, context, time) -> {
            try {
                var keyBytes = key.getKey(value).toString().getBytes();
                var json = JSON.writeValueAsBytes(value);
                return new ProducerRecord<>(topic, null, time, keyBytes, json);
            } catch (Exception cause) {
                throw new IllegalStateException(cause);
            }
        };
        results.sinkTo(KafkaSink.<T>builder()
                .setBootstrapServers(bootstrap)
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix(job)
                .setProperty("transaction.timeout.ms", "600000")
                .setProperty("batch.size", Integer.toString(256 << 10))
                .setProperty("linger.ms", "100")
                .setRecordSerializer(records)
                .build());
    }

    private static final class Json<T> extends AbstractDeserializationSchema<T> {
        private static final long serialVersionUID = 1;
        private transient ObjectReader reader;

        Json(Class<T> type) {
            super(type);
        }

        @Override
        public void open(InitializationContext context) {
            reader = JSON.readerFor(getProducedType().getTypeClass());
        }

        @Override
        public T deserialize(byte[] bytes) throws IOException {
            return reader.readValue(bytes);
        }
    }
}
