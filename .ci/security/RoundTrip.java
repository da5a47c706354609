import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** The Java client. logins.py describes the arguments. */
public class RoundTrip {
    static final String SECURITY = "org.apache.kafka.common.security.";

    public static void main(String[] args) throws Exception {
        var config = config(args);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(args[5], args[7])).get();
        }
        try (var consumer = consumer(config, args)) {
            ConsumerRecords<String, String> records;
            do records = consumer.poll(Duration.ofSeconds(1)); while (records.isEmpty());
            consumer.commitSync();
            records.forEach(it -> System.out.println(it.value()));
        }
    }

    static Map<String, Object> config(String[] args) {
        String mechanism = args[1], secret = args[3], ca = args[4];
        var config = new HashMap<String, Object>();
        config.put("bootstrap.servers", "127.0.0.1:" + args[0]);
        if (!ca.isEmpty()) config.putAll(Map.of("ssl.truststore.type", "PEM", "ssl.truststore.location", ca));
        if (mechanism.equals("certificate")) {
            config.putAll(Map.of("security.protocol", "SSL", "ssl.keystore.type", "PEM", "ssl.keystore.location", secret));
            return config;
        }
        config.put("security.protocol", ca.isEmpty() ? "SASL_PLAINTEXT" : "SASL_SSL");
        config.put("sasl.mechanism", mechanism);
        if (mechanism.equals("OAUTHBEARER")) {
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", "file:" + secret);
            config.put("sasl.oauthbearer.token.endpoint.url", "file:" + secret);
            config.put("sasl.login.callback.handler.class", SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler");
            config.put("sasl.jaas.config", SECURITY + "oauthbearer.OAuthBearerLoginModule required;");
        } else {
            String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
            config.put("sasl.jaas.config",
                SECURITY + "%s required username=\"%s\" password=\"%s\";".formatted(module, args[2], secret));
        }
        return config;
    }

    static KafkaConsumer<String, String> consumer(Map<String, Object> common, String[] args) {
        var config = new HashMap<>(common);
        config.putAll(Map.of("group.id", args[6], "auto.offset.reset", "earliest", "enable.auto.commit", false));
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(args[5]));
        return consumer;
    }
}
