import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;

/**
 * One instance of each application of exactly_once.py. Arguments: BROKERS NAME STATE_DIR.
 *
 * <p>Each application reads the topic "input". Its group and its output topic have its own name.
 */
public class Worker {
    static final int KEYS = 7;
    static String brokers, name;

    public static void main(String[] args) {
        brokers = args[0];
        name = args[1];
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        for (String protocol : List.of("classic", "consumer")) {
            new Thread(() -> copyForEver(protocol), protocol).start();
        }
        count(args[2]);
    }

    /** With the default timeouts, a client waits half a minute for each silent broker. */
    static Map<String, Object> config(Map<String, Object> more) {
        var config = new HashMap<>(more);
        config.putAll(Map.of("bootstrap.servers", brokers, "request.timeout.ms", 3000, "metadata.max.age.ms", 2000,
            "socket.connection.setup.timeout.ms", 1000, "socket.connection.setup.timeout.max.ms", 2000,
            "transaction.timeout.ms", 10_000, "enable.metrics.push", false));
        return config;
    }

    static void copyForEver(String protocol) {
        String group = "copier-" + protocol;
        var reading = config(Map.of("group.id", group, "group.protocol", protocol, "enable.auto.commit", false,
            "auto.offset.reset", "earliest", "isolation.level", "read_committed", "max.poll.interval.ms", 20_000));
        if (protocol.equals("classic")) {
            reading.putAll(Map.of("session.timeout.ms", 6000, "heartbeat.interval.ms", 500));
        }
        var writing = config(Map.of("transactional.id", group + "-" + name));
        while (true) {
            var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer());
            var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer());
            try {
                producer.initTransactions();
                consumer.subscribe(List.of("input"));
                copy(consumer, producer, group);
            } catch (KafkaException | IllegalStateException error) {
                // The next producer ends the open transaction, and the next consumer resumes from the committed offsets.
                System.out.println(group + " starts again after " + error + ", caused by " + error.getCause());
            }
            producer.close(Duration.ZERO);
            consumer.close(CloseOptions.timeout(Duration.ofSeconds(2)));
        }
    }

    static void copy(Consumer<String, String> consumer, Producer<String, String> producer, String output) {
        for (int transactions = 0; ; ) {
            var records = consumer.poll(Duration.ofSeconds(1));
            if (records.isEmpty()) {
                continue;
            }
            producer.beginTransaction();
            records.forEach(it -> producer.send(new ProducerRecord<>(output, it.partition(), name, it.value())));
            producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
            producer.flush();
            // Most faults should find a transaction open.
            Utils.sleep(100);
            if (++transactions % 10 != 0) {
                producer.commitTransaction();
            } else {
                producer.abortTransaction();
                records.partitions().forEach(it -> consumer.seek(it, records.records(it).get(0).offset()));
            }
        }
    }

    /** For each input, writes the input and how many inputs its key has had. */
    static void count(String stateDir) {
        var text = Serdes.String();
        var builder = new StreamsBuilder();
        builder.stream("input", Consumed.with(text, text))
            .groupBy((key, value) -> "key" + Long.parseLong(value) % KEYS, Grouped.with("by-key", text, text))
            .aggregate(() -> "none 0", (key, value, last) -> value + " " + (Long.parseLong(last.split(" ")[1]) + 1),
                Materialized.with(text, text))
            .toStream()
            .to("streams", Produced.with(text, text));
        // Without a cache, every update of the store is an output.
        var config = config(Map.of("application.id", "streams", "processing.guarantee", "exactly_once_v2",
            "state.dir", stateDir, "statestore.cache.max.bytes", 0, "commit.interval.ms", 200,
            "session.timeout.ms", 6000, "heartbeat.interval.ms", 500, "max.poll.interval.ms", 20_000));
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(config));
        streams.setUncaughtExceptionHandler(error -> StreamThreadExceptionResponse.REPLACE_THREAD);
        streams.start();
    }
}
