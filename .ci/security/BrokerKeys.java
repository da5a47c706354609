import kafka.server.KafkaConfig;
import org.apache.kafka.server.config.ServerTopicConfigSynonyms;

/** Prints the names of Kafka's broker configs, one a line. A name that gives topics a default is followed by their config. */
public class BrokerKeys {
    public static void main(String[] arguments) {
        KafkaConfig.configDef().names().forEach(System.out::println);
        ServerTopicConfigSynonyms.ALL_TOPIC_CONFIG_SYNONYMS.forEach(
            (ofTopic, synonyms) -> synonyms.forEach(it -> System.out.println(it.name() + " " + ofTopic)));
    }
}
