package seedlog;

import java.util.Map;
import org.apache.kafka.clients.admin.Admin;

/** Kafka's Java clients against the lone broker and the cluster at the addresses that are given. */
public final class Main {
    public static void main(String[] arguments) {
        String address = arguments[0];
        int code = 0;
        try {
            System.out.printf("   java: %d doctored answers rejected%n", Checks.rejectDoctoredAnswers());
            Admin admin = Admin.create(Map.of("bootstrap.servers", address));
            new Topics(admin, address).run();
            new Groups(admin, address, "classic").run();
            new Groups(admin, address, "consumer").run();
            new Cluster(Admin.create(Map.of("bootstrap.servers", arguments[1])), arguments[1]).run();
        } catch (Throwable failure) {
            failure.printStackTrace();
            code = 1;
        }
        // After a failure the threads of the clients would keep the JVM alive.
        System.exit(code);
    }
}
