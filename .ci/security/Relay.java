import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.lang.reflect.*;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.utils.Utils;

/**
 * Sends requests with Kafka's own codec. Each line of standard input is a JSON object with port, connection, api,
 * version and body. Each line of standard output is the response. Fields that a body omits keep Kafka's defaults.
 * The api is a name or a key. Without a port, the output has the encoded request instead.
 */
public class Relay {
    public static void main(String[] args) throws Exception {
        var sockets = new HashMap<String, Socket>();
        var json = new ObjectMapper();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            JsonNode call = json.readTree(line);
            if (!call.has("port")) {
                System.out.println(json.createObjectNode().put("request", encode(call)));
                continue;
            }
            int port = call.get("port").asInt();
            String connection = port + " " + call.get("connection").asText();
            if (!sockets.containsKey(connection)) sockets.put(connection, new Socket("127.0.0.1", port));
            System.out.println(exchange(sockets.get(connection), call));
        }
    }

    static ApiMessageType api(JsonNode call) {
        JsonNode api = call.get("api");
        if (api.isInt()) return ApiMessageType.fromApiKey(api.shortValue());
        return Arrays.stream(ApiMessageType.values()).filter(it -> it.name.equals(api.asText())).findAny().orElseThrow();
    }

    static byte[] encode(JsonNode call) throws Exception {
        ApiMessageType api = api(call);
        short version = (short) call.get("version").asInt();
        var header = new RequestHeader(ApiKeys.forId(api.apiKey()), version, "relay", 1);
        var body = (Message) convert(call.get("body"), api.newRequest().getClass());
        return Utils.toArray(RequestUtils.serialize(header.data(), header.headerVersion(), body, version));
    }

    static Object exchange(Socket socket, JsonNode call) throws Exception {
        ApiMessageType api = api(call);
        short version = (short) call.get("version").asInt();
        byte[] request = encode(call);
        int size = request.length;
        socket.setSoTimeout(60_000);
        socket.getOutputStream().write(ByteBuffer.allocate(4 + size).putInt(size).put(request).array());

        var stream = new DataInputStream(socket.getInputStream());
        var frame = ByteBuffer.wrap(stream.readNBytes(stream.readInt()));
        ResponseHeader.parse(frame, api.responseHeaderVersion(version));
        ApiMessage response = api.newResponse();
        response.read(new ByteBufferAccessor(frame), version);
        return Class.forName(response.getClass().getName() + "JsonConverter")
            .getMethod("write", response.getClass(), short.class, boolean.class).invoke(null, response, version, false);
    }

    /** Bytes are in base64. Records are the text of a single record. */
    static Object convert(JsonNode value, Type type) throws Exception {
        if (value.isNull()) return null;
        if (type instanceof ParameterizedType list) return fill(new ArrayList<>(), value, list);
        Class<?> target = (Class<?>) type;
        if (target == String.class) return value.asText();
        if (target == boolean.class) return value.asBoolean();
        if (target == byte.class || target == Byte.class) return (byte) value.asInt();
        if (target == short.class) return (short) value.asInt();
        if (target == int.class || target == Integer.class) return value.asInt();
        if (target == long.class) return value.asLong();
        if (target == double.class) return value.asDouble();
        if (target == byte[].class) return value.binaryValue();
        if (target == Uuid.class) return Uuid.fromString(value.asText());
        if (target == BaseRecords.class) {
            return MemoryRecords.withRecords(Compression.NONE, new SimpleRecord(value.asText().getBytes()));
        }
        Object made = target.getConstructor().newInstance();
        if (made instanceof Collection<?> items) return fill(items, value, (ParameterizedType) target.getGenericSuperclass());
        for (var field : value.properties()) {
            Method setter = Arrays.stream(target.getMethods())
                .filter(it -> it.getName().equalsIgnoreCase("set" + field.getKey())).findAny()
                .orElseThrow(() -> new NoSuchFieldException(field.getKey() + " of " + target));
            setter.invoke(made, convert(field.getValue(), setter.getGenericParameterTypes()[0]));
        }
        return made;
    }

    @SuppressWarnings("unchecked")
    static Object fill(Collection<?> items, JsonNode values, ParameterizedType type) throws Exception {
        for (JsonNode value : values) ((Collection<Object>) items).add(convert(value, type.getActualTypeArguments()[0]));
        return items;
    }
}
