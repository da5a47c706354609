import java.net.URI;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Deserializer;

/** Prints the keys and values of a topic's first partition. Usage: ReadAvro BOOTSTRAP REGISTRY TOPIC COUNT */
public class ReadAvro {
    /** Reads as Confluent's KafkaAvroDeserializer does, which Maven Central lacks. */
    record Avro(String registry) implements Deserializer<String> {
        public String deserialize(String topic, byte[] bytes) {
            var buffer = ByteBuffer.wrap(bytes);
            var magic = buffer.get();
            var id = buffer.getInt();
            try (var text = URI.create(registry + "/schemas/ids/" + id + "/schema").toURL().openStream()) {
                var decoder = DecoderFactory.get().binaryDecoder(bytes, 5, buffer.remaining(), null);
                var value = new GenericDatumReader<>(new Schema.Parser().parse(text)).read(null, decoder);
                if (magic != 0 || !decoder.isEnd()) {
                    throw new IllegalArgumentException("not one record: " + HexFormat.of().formatHex(bytes));
                }
                return id + " " + value;
            } catch (java.io.IOException failure) {
                throw new IllegalStateException(failure);
            }
        }
    }

    public static void main(String[] arguments) {
        var avro = new Avro(arguments[1]);
        var settings = Map.<String, Object>of("bootstrap.servers", arguments[0], "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, avro, avro)) {
            consumer.assign(List.of(new TopicPartition(arguments[2], 0)));
            for (var left = Integer.parseInt(arguments[3]); left > 0; ) {
                for (var it : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(it.key() + "\t" + it.value());
                    left--;
                }
            }
        }
    }
}
