import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.utils.Utils;

/** Prints the cluster's state as Kafka's admin client sees it, once for each line of input. Usage: Describe PROPERTIES */
public class Describe {
    static void topic(Admin admin, String name, List<String> facts) throws Exception {
        var described = admin.describeTopics(List.of(name)).allTopicNames().get().get(name);
        facts.add("topic " + name + " partitions=" + described.partitions().size());
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, name);
        for (var it : admin.describeConfigs(List.of(resource)).all().get().get(resource).entries()) {
            if (it.source() == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG) {
                facts.add("config " + name + " " + it.name() + "=" + it.value());
            }
        }
        var first = new TopicPartition(name, 0);
        var start = admin.listOffsets(Map.of(first, OffsetSpec.earliest())).partitionResult(first).get();
        facts.add("start " + first + " " + start.offset());
    }

    static List<String> facts(Admin admin) throws Exception {
        var facts = new ArrayList<String>();
        for (var name : admin.listTopics().names().get()) {
            topic(admin, name, facts);
        }
        for (var group : admin.listGroups().all().get()) {
            facts.add("group " + group.groupId());
            admin.listConsumerGroupOffsets(group.groupId()).partitionsToOffsetAndMetadata().get()
                .forEach((key, it) -> facts.add("offset " + group.groupId() + " " + key + " " + it.offset()));
        }
        for (var it : admin.listTransactions().all().get()) {
            facts.add("transaction " + it.transactionalId() + " " + it.state());
        }
        admin.describeUserScramCredentials().users().get().forEach(it -> facts.add("user " + it));
        for (var it : admin.describeAcls(AclBindingFilter.ANY).values().get()) {
            facts.add("acl " + it.entry().principal() + " " + it.entry().operation() + " " + it.pattern().name());
        }
        admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get().forEach((entity, quotas) ->
            quotas.forEach((name, value) -> facts.add("quota " + entity.entries() + " " + name + "=" + value.longValue())));
        return facts;
    }

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        try (var admin = Admin.create(Utils.loadProps(arguments[0]))) {
            while (input.readLine() != null) {
                try {
                    System.out.println(String.join("\t", facts(admin)));
                } catch (ExecutionException failure) {
                    // A topic may have gone between two requests.
                    System.out.println("failed: " + failure.getCause());
                }
            }
        }
    }
}
