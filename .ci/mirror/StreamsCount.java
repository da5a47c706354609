import java.nio.file.*;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.StateRestoreListener;

/**
 * Counts the values of the topic "input" exactly once, and writes each count to the topic "streams".
 *
 * <p>Arguments: BROKERS STOP_FILE STATE_DIR. At its end it prints how many records it has read from its changelog.
 */
public class StreamsCount {
    public static void main(String[] args) throws Exception {
        var text = Serdes.String();
        var builder = new StreamsBuilder();
        builder.stream("input", Consumed.with(text, text))
            .groupBy((key, value) -> value, Grouped.with("by-value", text, text))
            .count()
            .toStream()
            .mapValues((key, count) -> key + " " + count)
            .to("streams", Produced.with(text, text));
        // Without a cache, every update of the store is an output.
        var config = Map.of("bootstrap.servers", args[0], "application.id", "counts", "state.dir", args[2],
            "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", 0, "enable.metrics.push", false,
            "session.timeout.ms", 6000, "heartbeat.interval.ms", 500, "repartition.purge.interval.ms", 500);
        var restored = new AtomicLong();
        try (var streams = new KafkaStreams(builder.build(), new StreamsConfig(config))) {
            streams.setGlobalStateRestoreListener(new StateRestoreListener() {
                @Override
                public void onRestoreStart(TopicPartition partition, String store, long start, long end) {}

                @Override
                public void onBatchRestored(TopicPartition partition, String store, long end, long count) {
                    restored.addAndGet(count);
                }

                @Override
                public void onRestoreEnd(TopicPartition partition, String store, long count) {}
            });
            streams.start();
            while (!Files.exists(Path.of(args[1])) && !streams.state().hasCompletedShutdown()) {
                Thread.sleep(50);
            }
        }
        System.out.println("restored " + restored + " records");
    }
}
