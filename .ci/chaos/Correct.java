import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Correct applications on Kafka's Java client: Correct producer|consumer|copier|worker PROTOCOL */
public class Correct {
    private static final Duration POLL = Duration.ofMillis(100);
    private static volatile boolean isStopping;

    private static Map<String, Object> with(Map<String, Object> settings) {
        var all = new HashMap<>(settings);
        all.put("bootstrap.servers", System.getenv("SEEDLOG_BOOTSTRAP"));
        return all;
    }

    private static KafkaProducer<String, String> producer(Map<String, Object> settings) {
        return new KafkaProducer<>(with(settings), new StringSerializer(), new StringSerializer());
    }

    private static KafkaConsumer<String, String> consumer(String protocol, Map<String, Object> settings) {
        var all = with(settings);
        all.putAll(Map.of("group.id", "billing", "group.protocol", protocol, "auto.offset.reset", "earliest"));
        var consumer = new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        return consumer;
    }

    private static void produce() throws InterruptedException {
        try (var producer = producer(Map.of())) {
            while (!isStopping) {
                var id = UUID.randomUUID().toString();
                producer.send(new ProducerRecord<>("orders", id, id));
                Thread.sleep(5);
            }
        }
    }

    private static void consume(String protocol) {
        try (var consumer = consumer(protocol, Map.of("auto.commit.interval.ms", 500))) {
            while (!isStopping) {
                consumer.poll(POLL);
            }
        }
    }

    /** Copies orders to invoices exactly once. */
    private static void copy(String protocol) {
        var settings = Map.<String, Object>of("enable.auto.commit", false, "isolation.level", "read_committed");
        try (var producer = producer(Map.of("transactional.id", "copier"));
                var consumer = consumer(protocol, settings)) {
            producer.initTransactions();
            while (!isStopping) {
                var records = consumer.poll(POLL);
                if (!records.isEmpty()) {
                    producer.beginTransaction();
                    records.forEach(it -> producer.send(new ProducerRecord<>("invoices", it.key(), it.value())));
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    producer.commitTransaction();
                }
            }
        }
    }

    /** Copies orders to invoices at least once, in a share group. A poll accepts the records of the one before. */
    private static void work() {
        var settings = with(Map.of("group.id", "billing"));
        try (var producer = producer(Map.of());
                var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            while (!isStopping) {
                consumer.poll(POLL).forEach(it -> producer.send(new ProducerRecord<>("invoices", it.key(), it.value())));
                producer.flush();
            }
        }
    }

    /** Starts over with new clients after any error. With KIP-848, even poll may throw after an eviction. */
    private static void retrying(Runnable work) {
        while (!isStopping) {
            try {
                work.run();
            } catch (KafkaException | IllegalStateException error) {
                System.err.println("starting over: " + error);
            }
        }
    }

    public static void main(String[] args) throws InterruptedException {
        var ended = new CountDownLatch(1);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            isStopping = true;
            try {
                ended.await();
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
            }
        }));
        try {
            switch (args[0]) {
                case "producer" -> produce();
                case "consumer" -> retrying(() -> consume(args[1]));
                case "worker" -> retrying(Correct::work);
                default -> retrying(() -> copy(args[1]));
            }
        } finally {
            ended.countDown();
        }
    }
}
