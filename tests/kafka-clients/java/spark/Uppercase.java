import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/**
 * Copies `events` to `uppercase` with Structured Streaming, in several micro-batches. Arguments:
 * bootstrap servers and a directory for checkpoints.
 */
public final class Uppercase {
    public static void main(String[] arguments) throws Exception {
        var spark = SparkSession.builder()
                .master("local[2]")
                .config("spark.ui.enabled", false)
                .config("spark.driver.host", "127.0.0.1")
                .getOrCreate();
        spark.readStream()
                .format("kafka")
                .option("kafka.bootstrap.servers", arguments[0])
                .option("subscribe", "events")
                .option("startingOffsets", "earliest")
                .option("maxOffsetsPerTrigger", 40)
                .load()
                .selectExpr("upper(cast(value as string)) as value")
                .writeStream()
                .format("kafka")
                .option("kafka.bootstrap.servers", arguments[0])
                .option("topic", "uppercase")
                .option("checkpointLocation", arguments[1])
                .trigger(Trigger.AvailableNow())
                .start()
                .awaitTermination();
        spark.stop();
    }
}
