import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Services that copy orders to invoices with one mistake each, and their correct twins: Pairs NAME wrong|right */
public class Pairs {
    private static final Duration POLL = Duration.ofMillis(100);
    private static final List<String> ORDERS = List.of("orders");
    private static final StringDeserializer TEXT = new StringDeserializer();
    private static volatile boolean isStopping;
    private static boolean isRight;

    private static Map<String, Object> with(Map<String, Object> settings) {
        var all = new HashMap<>(settings);
        all.put("bootstrap.servers", System.getenv("SEEDLOG_BOOTSTRAP"));
        return all;
    }

    private static KafkaProducer<String, String> producer(Map<String, Object> settings) {
        return new KafkaProducer<>(with(settings), new StringSerializer(), new StringSerializer());
    }

    private static KafkaConsumer<String, String> consumer() {
        var settings = with(Map.of("group.id", "billing", "auto.offset.reset", "earliest", "enable.auto.commit", false));
        return new KafkaConsumer<>(settings, TEXT, TEXT);
    }

    private static ProducerRecord<String, String> invoice(ConsumerRecord<String, String> order) {
        return new ProducerRecord<>("invoices", order.key(), order.value());
    }

    private static void await(List<? extends Future<?>> all) {
        try {
            for (var it : all) {
                it.get();
            }
        } catch (InterruptedException | ExecutionException error) {
            throw new KafkaException(error);
        }
    }

    private static void commit(KafkaConsumer<String, String> consumer) {
        try {
            consumer.commitSync();
        } catch (CommitFailedException | RebalanceInProgressException error) {
            System.err.println("the records will come again: " + error.getClass());
        }
    }

    /** Each poll accepts the records of the one before. */
    private static void acceptsBeforeItsThreadsFinish() {
        var pool = Executors.newFixedThreadPool(8);
        try (var producer = producer(Map.of());
                var consumer = new KafkaShareConsumer<>(with(Map.of("group.id", "billing")), TEXT, TEXT)) {
            consumer.subscribe(ORDERS);
            var jobs = new ArrayList<Future<?>>();
            while (!isStopping) {
                jobs.removeIf(Future::isDone);
                for (var order : consumer.poll(POLL)) {
                    jobs.add(pool.submit((Callable<RecordMetadata>) () -> producer.send(invoice(order)).get()));
                }
                if (isRight) {
                    await(jobs);
                }
            }
            await(jobs);
        } finally {
            pool.shutdown();
        }
    }

    private static void dropsItsBufferAtARebalance() {
        try (var producer = producer(Map.of()); var consumer = consumer()) {
            var buffer = new ArrayList<ConsumerRecord<String, String>>();
            Runnable write = () -> {
                await(buffer.stream().map(it -> producer.send(invoice(it))).toList());
                buffer.clear();
                commit(consumer);
            };
            consumer.subscribe(ORDERS, new ConsumerRebalanceListener() {
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}

                public void onPartitionsLost(Collection<TopicPartition> partitions) {
                    buffer.clear();
                }

                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                    if (!isRight) {
                        buffer.clear();
                    }
                    write.run();
                }
            });
            while (!isStopping) {
                for (long until = System.currentTimeMillis() + 1000; System.currentTimeMillis() < until; ) {
                    consumer.poll(POLL).forEach(buffer::add);
                }
                write.run();
            }
        }
    }

    @SuppressWarnings("removal")
    private static void transacts(boolean commitsApart, boolean hidesItsGeneration) {
        var id = "billing-" + System.getenv("SEEDLOG_INSTANCE");
        try (var producer = producer(Map.of("transactional.id", id)); var consumer = consumer()) {
            producer.initTransactions();
            consumer.subscribe(ORDERS);
            while (!isStopping) {
                var orders = consumer.poll(POLL);
                if (orders.isEmpty()) {
                    continue;
                }
                producer.beginTransaction();
                await(list(orders).stream().map(it -> producer.send(invoice(it))).toList());
                if (!commitsApart) {
                    var group = hidesItsGeneration ? new ConsumerGroupMetadata("billing") : consumer.groupMetadata();
                    producer.sendOffsetsToTransaction(orders.nextOffsets(), group);
                }
                producer.commitTransaction();
                if (commitsApart) {
                    commit(consumer);
                }
            }
        }
    }

    private static <T> List<T> list(Iterable<T> items) {
        var all = new ArrayList<T>();
        items.forEach(all::add);
        return all;
    }

    public static void main(String[] args) {
        isRight = args[1].equals("right");
        Runnable service = switch (args[0]) {
            case "accepts_before_its_threads_finish" -> Pairs::acceptsBeforeItsThreadsFinish;
            case "drops_its_buffer_at_a_rebalance" -> Pairs::dropsItsBufferAtARebalance;
            case "commits_offsets_after_the_transaction" -> () -> transacts(!isRight, false);
            case "commits_as_a_zombie" -> () -> transacts(false, !isRight);
            default -> throw new IllegalArgumentException(args[0]);
        };
        var main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            isStopping = true;
            try {
                main.join();
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
            }
        }));
        // New clients abort the open transaction, and begin at the committed offsets.
        while (!isStopping) {
            try {
                service.run();
            } catch (KafkaException error) {
                System.err.println("starting over: " + error);
            }
        }
    }
}
