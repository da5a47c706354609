import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** The Java client. shells.py describes the arguments and the commands. */
public class Shell {
    static String brokers, id;
    static KafkaProducer<String, String> producer;

    public static void main(String[] args) throws Exception {
        brokers = args[0];
        id = args[1];
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                System.out.println("ok " + String.join(" ", obey(line.split(" "))));
            } catch (Exception error) {
                System.out.println("error " + error + " " + error.getCause());
            }
        }
    }

    static List<String> obey(String[] words) throws Exception {
        var values = new ArrayList<String>();
        switch (words[0]) {
            case "init" -> {
                Map<String, Object> config = Map.of("bootstrap.servers", brokers, "transactional.id", id);
                producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
                producer.initTransactions();
            }
            case "begin" -> producer.beginTransaction();
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "send" -> producer.send(new ProducerRecord<>(words[1], Integer.valueOf(words[2]), null, words[3])).get();
            case "offset" -> {
                var offset = new OffsetAndMetadata(Long.parseLong(words[3]));
                try (var consumer = consumer(words[1])) {
                    producer.beginTransaction();
                    producer.sendOffsetsToTransaction(Map.of(new TopicPartition(words[2], 0), offset), consumer.groupMetadata());
                    producer.commitTransaction();
                }
            }
            case "flood" -> flood(words[1], Integer.parseInt(words[2]), Integer.parseInt(words[3]), Integer.parseInt(words[4]));
            case "read" -> {
                try (var consumer = consumer("unused")) {
                    consumer.assign(List.of(new TopicPartition(words[1], 0)));
                    consumer.seekToBeginning(List.of());
                    while (!values.contains(words[2])) {
                        consumer.poll(Duration.ofSeconds(1)).forEach(it -> values.add(it.value()));
                    }
                }
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
        return values;
    }

    static void flood(String topic, int partitions, int from, int to) throws Exception {
        if (producer == null) {
            Map<String, Object> config = Map.of("bootstrap.servers", brokers, "linger.ms", 1);
            producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        }
        var sent = new ArrayList<Future<RecordMetadata>>();
        for (int number = from; number < to; number++) {
            sent.add(producer.send(new ProducerRecord<>(topic, number % partitions, null, "" + number)));
            if (number % 4 == 0) Thread.sleep(1);
        }
        for (var it : sent) it.get();
    }

    static KafkaConsumer<String, String> consumer(String group) {
        Map<String, Object> config = Map.of("bootstrap.servers", brokers, "group.id", group,
            "enable.auto.commit", false, "isolation.level", "read_committed");
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }
}
