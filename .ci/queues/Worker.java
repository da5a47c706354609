import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Workers on Kafka's Java client. workers.py describes the arguments, the jobs and the output. */
public class Worker {
    /** A job `renew` takes so long, which exceeds its lock. */
    static final long RENEWED_MS = 5_000;

    public static void main(String[] args) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        for (int nth = 0; nth < Integer.parseInt(args[3]); nth++) {
            new Thread(() -> work(args[0], args[1], args[2])).start();
        }
    }

    static String delivery(ConsumerRecord<String, String> record) {
        return record.partition() + " " + record.offset() + " " + record.deliveryCount().orElseThrow();
    }

    static AcknowledgeType outcome(ConsumerRecord<String, String> record, long ageMs) {
        return switch (record.value()) {
            case "reject" -> AcknowledgeType.REJECT;
            case "poison" -> AcknowledgeType.RELEASE;
            case "release" -> record.deliveryCount().orElseThrow() == 1 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
            case "renew" -> ageMs < RENEWED_MS ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
            default -> AcknowledgeType.ACCEPT;
        };
    }

    static void work(String addresses, String group, String topic) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", addresses, "group.id", group, "share.acknowledgement.mode", "explicit",
            "max.poll.records", 5, "request.timeout.ms", 7_000, "socket.connection.setup.timeout.ms", 2_000,
            "socket.connection.setup.timeout.max.ms", 2_000, "metadata.max.age.ms", 3_000);
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        // A poll returns a renewed record again.
        var renewedSince = new HashMap<String, Long>();
        while (true) {
            var accepted = new ArrayList<ConsumerRecord<String, String>>();
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                Long since = renewedSince.remove(delivery(record));
                long now = System.currentTimeMillis();
                AcknowledgeType outcome = outcome(record, since == null ? 0 : now - since);
                System.out.println((since == null ? "got " : "renewed ") + delivery(record));
                if (outcome == AcknowledgeType.RENEW) {
                    renewedSince.put(delivery(record), since == null ? now : since);
                } else if (outcome == AcknowledgeType.ACCEPT) {
                    accepted.add(record);
                }
                consumer.acknowledge(record, outcome);
            }
            consumer.commitSync(Duration.ofSeconds(10)).forEach((partition, error) -> {
                for (var record : accepted) {
                    if (error.isEmpty() && record.partition() == partition.partition()) {
                        System.out.println("confirmed " + delivery(record));
                    }
                }
            });
        }
    }
}
