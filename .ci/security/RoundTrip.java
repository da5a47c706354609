import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** The Java client. logins.py describes the arguments. */
public class RoundTrip {
    public static void main(String[] args) throws Exception {
        String mechanism = args[1], ca = args[4], topic = args[5];
        String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        var config = new HashMap<String, Object>();
        config.put("bootstrap.servers", "127.0.0.1:" + args[0]);
        config.put("security.protocol", ca.isEmpty() ? "SASL_PLAINTEXT" : "SASL_SSL");
        config.put("sasl.mechanism", mechanism);
        config.put("sasl.jaas.config", "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s\";"
            .formatted(module, args[2], args[3]));
        if (!ca.isEmpty()) config.putAll(Map.of("ssl.truststore.type", "PEM", "ssl.truststore.location", ca));
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(topic, args[7])).get();
        }

        config.putAll(Map.of("group.id", args[6], "auto.offset.reset", "earliest", "enable.auto.commit", false));
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            ConsumerRecords<String, String> records;
            do records = consumer.poll(Duration.ofSeconds(1)); while (records.isEmpty());
            consumer.commitSync();
            records.forEach(it -> System.out.println(it.value()));
        }
    }
}
