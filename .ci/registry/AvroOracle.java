import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;

/** Answers each line of JSON with one: the verdict on a `reader` and a `writer`, or a writer's `record` as JSON. */
public class AvroOracle {
    static String verdict(Schema writer, String text) {
        Schema reader;
        try {
            reader = new Schema.Parser().parse(text);
        } catch (RuntimeException invalid) {
            return "INVALID";
        }
        return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType().name();
    }

    static String decoded(Schema schema, String hex) throws IOException {
        var decoder = DecoderFactory.get().binaryDecoder(HexFormat.of().parseHex(hex), null);
        var out = new ByteArrayOutputStream();
        var encoder = EncoderFactory.get().jsonEncoder(schema, out);
        new GenericDatumWriter<>(schema).write(new GenericDatumReader<>(schema).read(null, decoder), encoder);
        encoder.flush();
        return decoder.isEnd() ? out.toString(StandardCharsets.UTF_8) : "\"bytes follow the record\"";
    }

    public static void main(String[] arguments) throws IOException {
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        var mapper = new ObjectMapper();
        for (String line; (line = lines.readLine()) != null; ) {
            JsonNode job = mapper.readTree(line);
            Schema writer = new Schema.Parser().parse(job.get("writer").asText());
            out.println(job.has("reader")
                ? "\"" + verdict(writer, job.get("reader").asText()) + "\""
                : decoded(writer, job.get("record").asText()));
        }
        out.flush();
    }
}
