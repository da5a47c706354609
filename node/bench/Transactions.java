import java.util.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The Java client of transactions.py, which describes its arguments and its input. */
public class Transactions {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "transactional.id", args[1], "linger.ms", 0);
        int partitions = Integer.parseInt(args[2]);
        var value = new byte[Integer.parseInt(args[3])];
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.initTransactions();
            for (var input = new Scanner(System.in).useLocale(Locale.ROOT); input.hasNext(); ) {
                double seconds = input.nextDouble(), rate = input.nextDouble();
                var latencies = new ArrayList<Long>();
                long began = System.nanoTime();
                while (System.nanoTime() - began < seconds * 1e9) {
                    long due = began + (rate > 0 ? (long) ((latencies.size() + 1) * 1e9 / rate) : 0), start;
                    while ((start = System.nanoTime()) < due) LockSupport.parkNanos(due - start);
                    producer.beginTransaction();
                    producer.send(new ProducerRecord<>(args[1], latencies.size() % partitions, null, value));
                    producer.commitTransaction();
                    latencies.add(System.nanoTime() - start);
                }
                int count = latencies.size();
                double perSecond = count * 1e9 / (System.nanoTime() - began);
                Collections.sort(latencies);
                System.out.println(latencies.get(count / 2) / 1e6 + " " + latencies.get(count * 99 / 100) / 1e6 + " " + perSecond);
            }
        }
    }
}
