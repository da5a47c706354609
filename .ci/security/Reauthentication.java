import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

/** Takes RoundTrip's arguments, and repeats its trip until both clients have logged in again three times. */
public class Reauthentication {
    public static void main(String[] args) throws Exception {
        var config = RoundTrip.config(args);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
             var consumer = RoundTrip.consumer(config, args)) {
            var clients = List.of(producer.metrics(), consumer.metrics());
            for (int number = 0; clients.stream().anyMatch(it -> total(it, "successful") < 3); number++) {
                producer.send(new ProducerRecord<>(args[5], "" + number)).get();
                var read = new ArrayList<String>();
                while (read.isEmpty()) consumer.poll(Duration.ofSeconds(1)).forEach(it -> read.add(it.value()));
                if (!read.equals(List.of("" + number))) throw new AssertionError("read " + read + ", not " + number);
                consumer.commitSync();
                Thread.sleep(50);
            }
            if (clients.stream().anyMatch(it -> total(it, "failed") > 0)) throw new AssertionError("a login failed");
        }
        System.out.println(args[7]);
    }

    static double total(Map<MetricName, ? extends Metric> metrics, String outcome) {
        return (double) metrics.values().stream()
            .filter(it -> it.metricName().name().equals(outcome + "-reauthentication-total"))
            .findAny().orElseThrow().metricValue();
    }
}
