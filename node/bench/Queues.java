import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The client of queues.py, which describes its commands. */
public class Queues {
    static final int WORKERS = 4, RECORD_BYTES = 200;
    static String brokers;

    public static void main(String[] args) throws Exception {
        brokers = args[0];
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            String topic = words[1], group = words[2];
            int count = Integer.parseInt(words[3]);
            System.out.println(switch (words[0]) {
                case "fill" -> fill(topic, count);
                case "backlog" -> backlog(topic, group, count);
                case "slow" -> slow(topic, group, count);
                default -> paced(topic, group, count, Integer.parseInt(words[4]));
            });
        }
    }

    static KafkaProducer<byte[], byte[]> producer(int lingerMs) {
        Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "linger.ms", lingerMs);
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    static KafkaShareConsumer<byte[], byte[]> consumer(String topic, String group, Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.putAll(Map.of("bootstrap.servers", brokers, "group.id", group));
        var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    /** Runs the workers, each of which accepts its records with its next poll. */
    static void work(String topic, String group, BooleanSupplier goesOn, Consumer<ConsumerRecords<byte[], byte[]>> take)
            throws InterruptedException {
        var threads = new ArrayList<Thread>();
        for (int nth = 0; nth < WORKERS; nth++) {
            threads.add(new Thread(() -> {
                try (var consumer = consumer(topic, group, Map.of())) {
                    while (goesOn.getAsBoolean()) {
                        take.accept(consumer.poll(Duration.ofMillis(100)));
                    }
                }
            }));
        }
        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
    }

    static String fill(String topic, int count) {
        try (var producer = producer(20)) {
            int partitions = producer.partitionsFor(topic).size();
            for (int nth = 0; nth < count; nth++) {
                producer.send(new ProducerRecord<>(topic, nth % partitions, null, new byte[RECORD_BYTES]));
            }
        }
        return "0";
    }

    /** The first fifth of the records does not count, because the workers join meanwhile. */
    static String backlog(String topic, String group, int count) throws InterruptedException {
        AtomicLong taken = new AtomicLong(), began = new AtomicLong(), ended = new AtomicLong();
        work(topic, group, () -> ended.get() == 0, records -> {
            long total = taken.addAndGet(records.count());
            (total >= count ? ended : began).compareAndSet(0, total >= count / 5 ? System.nanoTime() : 0);
        });
        return "" + count * 0.8e9 / (ended.get() - began.get());
    }

    /** The time counts from the workers' first record, because Kafka takes seconds to assign the partition. */
    static String slow(String topic, String group, int seconds) throws InterruptedException {
        Map<String, Object> one = Map.of("share.acquire.mode", "record_limit", "max.poll.records", 1);
        try (var holder = consumer(topic, group, one)) {
            while (holder.poll(Duration.ofMillis(100)).isEmpty()) {}
            AtomicLong taken = new AtomicLong(), end = new AtomicLong(Long.MAX_VALUE);
            work(topic, group, () -> System.nanoTime() < end.get(), records -> {
                if (taken.addAndGet(records.count()) > 0) {
                    end.compareAndSet(Long.MAX_VALUE, System.nanoTime() + seconds * 1_000_000_000L);
                }
            });
            return "" + taken.get();
        }
    }

    /** Each record has the time at which it was due. Those of the first half do not count. */
    static String paced(String topic, String group, int count, int rate) throws InterruptedException {
        List<Long> latencies = Collections.synchronizedList(new ArrayList<>());
        var writer = new Thread(() -> {
            try (var producer = producer(0)) {
                for (long due = System.nanoTime(); latencies.size() < count; due += 1_000_000_000L / rate) {
                    LockSupport.parkNanos(due - System.nanoTime());
                    producer.send(new ProducerRecord<>(topic, ByteBuffer.allocate(RECORD_BYTES).putLong(due).array()));
                }
            }
        });
        writer.start();
        work(topic, group, writer::isAlive, records ->
            records.forEach(it -> latencies.add(System.nanoTime() - ByteBuffer.wrap(it.value()).getLong())));
        var counted = new ArrayList<>(latencies.subList(count / 2, count));
        Collections.sort(counted);
        return counted.get(counted.size() / 2) / 1e6 + " " + counted.get(counted.size() * 99 / 100) / 1e6;
    }
}
