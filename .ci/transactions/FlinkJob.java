import java.nio.file.*;
import java.util.*;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.*;
import org.apache.flink.runtime.state.*;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Writes the numbers from 0 on with Flink's exactly-once sink, and crashes at a checkpoint.
 *
 * <p>Arguments: BROKERS CHECKPOINT_DIR before|after [CHECKPOINT_TO_RESTORE]. The job crashes before or after the sinks
 * commit the checkpoint's transactions. It prints the checkpoint's last number and its path.
 */
public class FlinkJob {
    public static void main(String[] args) throws Exception {
        var config = new HashMap<>(Map.of("execution.checkpointing.dir", "file://" + args[1],
            "execution.checkpointing.interval", "500ms", "execution.checkpointing.min-pause", "300ms",
            "restart-strategy.type", "none", "parallelism.default", "1", "rest.bind-address", "127.0.0.1",
            "heartbeat.timeout", "5min", "pekko.ask.timeout", "5min"));
        if (args.length > 3) {
            config.put("execution.state-recovery.path", "file://" + args[3]);
        }
        var environment = StreamExecutionEnvironment.createLocalEnvironment(Configuration.fromMap(config));
        var numbers = environment.fromSequence(0, 1_000_000).map(new Crash(args[1], args[2].equals("before")));
        for (var naming : TransactionNamingStrategy.values()) {
            String topic = naming.name().toLowerCase();
            numbers.sinkTo(KafkaSink.<String>builder()
                .setBootstrapServers(args[0])
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix(topic)
                .setTransactionNamingStrategy(naming)
                .setProperty("transaction.timeout.ms", "900000")
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                    .setTopic(topic)
                    .setKeySerializationSchema(new SimpleStringSchema())
                    .setValueSerializationSchema(new SimpleStringSchema())
                    .build())
                .build());
        }
        environment.execute();
    }

    /** It shares its thread with the sinks, so they cannot commit while it waits. */
    static class Crash implements MapFunction<Long, String>, CheckpointedFunction, CheckpointListener {
        final String folder;
        final boolean isBeforeCommit;
        long last, lastInCheckpoint, checkpoint;
        int sinceCheckpoint, checkpointsWithRecords;
        boolean isDue;

        Crash(String folder, boolean isBeforeCommit) {
            this.folder = folder;
            this.isBeforeCommit = isBeforeCommit;
        }

        @Override
        public String map(Long number) throws Exception {
            if (isDue && isBeforeCommit) {
                crash();
            }
            Thread.sleep(20);
            last = number;
            sinceCheckpoint++;
            return number.toString();
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {}

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            isDue = sinceCheckpoint > 0 && ++checkpointsWithRecords >= 3;
            checkpoint = context.getCheckpointId();
            lastInCheckpoint = last;
            sinceCheckpoint = 0;
        }

        /** Flink notifies a chain from its end, so the sinks have committed. */
        @Override
        public void notifyCheckpointComplete(long id) throws Exception {
            if (isDue && !isBeforeCommit && id == checkpoint) {
                crash();
            }
            isDue &= id != checkpoint;
        }

        void crash() throws Exception {
            Path job = Files.list(Path.of(folder)).findFirst().orElseThrow();
            Path metadata = job.resolve("chk-" + checkpoint + "/_metadata");
            while (!Files.exists(metadata)) {
                Thread.sleep(20);
            }
            System.out.println(lastInCheckpoint + " " + metadata);
            Runtime.getRuntime().halt(0);
        }
    }
}
