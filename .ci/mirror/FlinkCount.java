import java.nio.file.*;
import java.util.*;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.*;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Counts the values of the topic "input" exactly once, and writes each count to the topic "flink".
 *
 * <p>Arguments: BROKERS STOP_FILE SINK_UID [SAVEPOINT]. It stops with a savepoint, and prints its path. The source has no
 * group, so only the savepoint has its offsets.
 */
public class FlinkCount {
    public static void main(String[] args) throws Exception {
        var stop = Path.of(args[1]);
        // Without a checkpoint, the savepoint has an open transaction with all the output.
        var config = new HashMap<>(Map.of("execution.checkpointing.interval", "24h", "restart-strategy.type", "none",
            "parallelism.default", "1", "rest.bind-address", "127.0.0.1", "heartbeat.timeout", "5min",
            "pekko.ask.timeout", "5min"));
        if (args.length > 3) {
            config.put("execution.state-recovery.path", args[3]);
            config.put("execution.state-recovery.ignore-unclaimed-state", "true");
        }
        var environment = StreamExecutionEnvironment.createLocalEnvironment(Configuration.fromMap(config));
        var source = KafkaSource.<String>builder()
            .setBootstrapServers(args[0])
            .setTopics("input")
            .setProperty("isolation.level", "read_committed")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(args[0])
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("counts")
            .setProperty("transaction.timeout.ms", "900000")
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                .setTopic("flink")
                .setValueSerializationSchema(new SimpleStringSchema())
                .build())
            .build();
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "input").uid("source")
            .map(value -> value + " 1")
            .keyBy(it -> it.split(" ")[0])
            .reduce((last, next) -> last.split(" ")[0] + " " + (Long.parseLong(last.split(" ")[1]) + 1)).uid("counts")
            .sinkTo(sink).uid(args[2]);
        var job = environment.executeAsync();
        job.getJobExecutionResult().exceptionally(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return null;
        });
        while (!Files.exists(stop)) {
            Thread.sleep(50);
        }
        var folder = stop.resolveSibling("savepoints").toUri().toString();
        System.out.println(job.stopWithSavepoint(false, folder, SavepointFormatType.CANONICAL).get());
        Runtime.getRuntime().halt(0);
    }
}
