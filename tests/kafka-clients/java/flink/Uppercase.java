import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Copies `events` to `uppercase` with a bounded source and an at-least-once sink. Arguments:
 * bootstrap servers and a directory for checkpoints. With a third argument, the job is unbounded
 * and exactly once, and starts from that checkpoint unless it is empty.
 */
public final class Uppercase {
    public static void main(String[] arguments) throws Exception {
        boolean exactlyOnce = arguments.length > 2;
        var source = KafkaSource.<String>builder()
                .setBootstrapServers(arguments[0])
                .setTopics("events")
                .setGroupId("flink")
                .setStartingOffsets(OffsetsInitializer.earliest())
                .setValueOnlyDeserializer(new SimpleStringSchema());
        var sink = KafkaSink.<String>builder()
                .setBootstrapServers(arguments[0])
                .setDeliveryGuarantee(DeliveryGuarantee.AT_LEAST_ONCE)
                .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                        .setTopic("uppercase")
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build());
        var config = Configuration.fromMap(Map.of(
                "execution.checkpointing.interval", "500 ms",
                "execution.checkpointing.dir", "file://" + arguments[1],
                "restart-strategy.type", "none",
                "jobmanager.bind-host", "127.0.0.1",
                "rest.bind-address", "127.0.0.1"));
        if (exactlyOnce) {
            sink.setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                    .setTransactionalIdPrefix("uppercase")
                    .setProperty("transaction.timeout.ms", "600000");
            config.setString("execution.checkpointing.interval", "3 s");
            if (!arguments[2].isEmpty()) {
                config.setString("execution.state-recovery.path", arguments[2]);
            }
        } else {
            source.setBounded(OffsetsInitializer.latest());
        }
        var flink = StreamExecutionEnvironment.createLocalEnvironment(2, config);
        flink.fromSource(source.build(), WatermarkStrategy.noWatermarks(), "events")
                .map(value -> value.toUpperCase())
                .sinkTo(sink.build());
        flink.execute();
    }
}
