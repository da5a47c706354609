package seedlog;

import static org.apache.kafka.clients.admin.AlterConfigOp.OpType.APPEND;
import static org.apache.kafka.clients.admin.AlterConfigOp.OpType.DELETE;
import static org.apache.kafka.clients.admin.AlterConfigOp.OpType.SET;

import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.DescribeConfigsOptions;
import org.apache.kafka.clients.admin.ListConfigResourcesOptions;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.InvalidConfigurationException;
import org.apache.kafka.common.errors.InvalidPartitionsException;
import org.apache.kafka.common.errors.OffsetOutOfRangeException;
import org.apache.kafka.common.errors.SecurityDisabledException;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.StringSerializer;

/** The admin client's calls about the cluster, a topic, its records and configs. */
final class Topics {
    private static final String TOPIC = "java-admin";
    private static final TopicPartition FIRST = new TopicPartition(TOPIC, 0);
    private final Checks check = new Checks();
    private final long time = System.currentTimeMillis();
    private final Admin admin;
    private final String address;

    Topics(Admin admin, String address) {
        this.admin = admin;
        this.address = address;
    }

    static KafkaProducer<String, String> producer(String address) {
        return new KafkaProducer<>(Map.of("bootstrap.servers", address), new StringSerializer(), new StringSerializer());
    }

    void run() throws Exception {
        Node node = cluster();
        create();
        topicConfigs();
        otherConfigs(node);
        write();
        producersAndLogDirs(node);
        offsets();
        var more = Map.of(TOPIC, NewPartitions.increaseTo(3));
        admin.createPartitions(more).all().get();
        check.becomes("partitions", 3, this::partitions);
        check.refused("no more partitions", InvalidPartitionsException.class, admin.createPartitions(more).all());
        System.out.printf("   java admin: cluster, configs, log dirs, producers, offsets, partitions: %d answers | held%n",
            check.count);
    }

    private int partitions() throws Exception {
        return admin.describeTopics(List.of(TOPIC)).allTopicNames().get().get(TOPIC).partitions().size();
    }

    private Node cluster() throws Exception {
        var cluster = admin.describeCluster();
        Node node = cluster.controller().get();
        check.same("brokers", List.of(node), List.copyOf(cluster.nodes().get()));
        check.same("address", address, node.host().replace("localhost", "127.0.0.1") + ":" + node.port());
        check.same("a cluster id", false, cluster.clusterId().get().isEmpty());
        var features = admin.describeFeatures().featureMetadata().get().finalizedFeatures();
        check.same("group.version", (short) 1, features.get("group.version").maxVersionLevel());
        return node;
    }

    private void create() throws Exception {
        var topic = List.of(new NewTopic(TOPIC, 2, (short) 1).configs(Map.of("retention.ms", "86400000")));
        admin.createTopics(topic, new CreateTopicsOptions().validateOnly(true)).all().get();
        check.same("a topic that was only validated", false, admin.listTopics().names().get().contains(TOPIC));
        check.same("config in the reply", "86400000",
            admin.createTopics(topic).config(TOPIC).get().get("retention.ms").value());
        check.becomes("the topic", true, () -> admin.listTopics().names().get().contains(TOPIC));
        check.same("partitions", 2, partitions());
        check.refused("the topic again", TopicExistsException.class, admin.createTopics(topic).all());
    }

    private ConfigEntry entry(ConfigResource resource, String key) throws Exception {
        var options = new DescribeConfigsOptions().includeSynonyms(true).includeDocumentation(true);
        return admin.describeConfigs(List.of(resource), options).all().get().get(resource).get(key);
    }

    private void configIs(ConfigResource resource, String key, String wanted) throws Exception {
        check.becomes(key, wanted, () -> {
            ConfigEntry entry = entry(resource, key);
            return entry == null ? "none" : entry.value() + " " + entry.source();
        });
    }

    private KafkaFuture<Void> alter(ConfigResource resource, AlterConfigOp.OpType how, String key, String value) {
        var change = new AlterConfigOp(new ConfigEntry(key, value), how);
        return admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all();
    }

    private void topicConfigs() throws Exception {
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
        ConfigEntry retention = entry(topic, "retention.ms");
        check.same("type", ConfigEntry.ConfigType.LONG, retention.type());
        check.same("documentation", false, retention.documentation().isEmpty());
        check.same("first synonym", "retention.ms", retention.synonyms().get(0).name());
        alter(topic, SET, "retention.ms", "172800000").get();
        configIs(topic, "retention.ms", "172800000 DYNAMIC_TOPIC_CONFIG");
        alter(topic, DELETE, "retention.ms", null).get();
        configIs(topic, "retention.ms", "604800000 DEFAULT_CONFIG");
        alter(topic, APPEND, "cleanup.policy", "compact").get();
        configIs(topic, "cleanup.policy", "delete,compact DYNAMIC_TOPIC_CONFIG");
        alter(topic, AlterConfigOp.OpType.SUBTRACT, "cleanup.policy", "compact").get();
        configIs(topic, "cleanup.policy", "delete DYNAMIC_TOPIC_CONFIG");
        check.refused("no number", InvalidConfigurationException.class, alter(topic, SET, "retention.ms", "soon"));
        check.refused("no key", InvalidConfigurationException.class, alter(topic, SET, "no.such.key", "1"));
        var listed = admin.listConfigResources(Set.of(ConfigResource.Type.TOPIC), new ListConfigResourcesOptions());
        check.same("config resources", true, listed.all().get().contains(topic));
    }

    private void otherConfigs(Node node) throws Exception {
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
        var cluster = new ConfigResource(ConfigResource.Type.BROKER, "");
        var broker = new ConfigResource(ConfigResource.Type.BROKER, node.idString());
        configIs(broker, "group.initial.rebalance.delay.ms", "0 STATIC_BROKER_CONFIG");
        alter(cluster, SET, "log.retention.ms", "259200000").get();
        configIs(cluster, "log.retention.ms", "259200000 DYNAMIC_DEFAULT_BROKER_CONFIG");
        configIs(topic, "retention.ms", "259200000 DYNAMIC_DEFAULT_BROKER_CONFIG");
        alter(cluster, DELETE, "log.retention.ms", null).get();
        configIs(topic, "retention.ms", "604800000 DEFAULT_CONFIG");
        var group = new ConfigResource(ConfigResource.Type.GROUP, "java-configured");
        alter(group, SET, "consumer.session.timeout.ms", "50000").get();
        configIs(group, "consumer.session.timeout.ms", "50000 DYNAMIC_GROUP_CONFIG");
    }

    /** Ten records whose times rise, but for the one at offset 7, which has the greatest. */
    private void write() throws Exception {
        try (var producer = producer(address)) {
            for (int n = 0; n < 10; n++) {
                producer.send(new ProducerRecord<>(TOPIC, 0, time + (n == 7 ? 100 : n), "key", "value")).get();
            }
        }
    }

    private void producersAndLogDirs(Node node) throws Exception {
        var producers = admin.describeProducers(List.of(FIRST)).partitionResult(FIRST).get().activeProducers();
        check.same("producers", 1, producers.size());
        check.same("last sequence", 9, producers.get(0).lastSequence());
        // Kafka tells the last batch's timestamp, and Seedlog when that batch was appended (docs/compatibility.md).
        long last = producers.get(0).lastTimestamp();
        check.same("last time", true, time + 9 <= last && last <= System.currentTimeMillis());
        check.same("a transaction", false, producers.get(0).currentTransactionStartOffset().isPresent());
        var folders = admin.describeLogDirs(List.of(node.id())).allDescriptions().get().get(node.id());
        check.same("log dirs", 1, folders.size());
        var folder = folders.values().iterator().next();
        check.same("error", null, folder.error());
        check.same("a size with records", true, folder.replicaInfos().get(FIRST).size() > 0);
        check.same("the size without", 0L, folder.replicaInfos().get(new TopicPartition(TOPIC, 1)).size());
        check.same("room", true, folder.usableBytes().orElse(0) > 0);
        // Web UIs take this error for an empty list.
        check.refused("ACLs", SecurityDisabledException.class, admin.describeAcls(AclBindingFilter.ANY).values());
    }

    private long offset(OffsetSpec spec) throws Exception {
        return admin.listOffsets(Map.of(FIRST, spec)).partitionResult(FIRST).get().offset();
    }

    private void offsets() throws Exception {
        check.same("earliest", 0L, offset(OffsetSpec.earliest()));
        check.same("latest", 10L, offset(OffsetSpec.latest()));
        check.same("by time", 5L, offset(OffsetSpec.forTimestamp(time + 5)));
        check.same("after all times", -1L, offset(OffsetSpec.forTimestamp(time + 101)));
        check.same("greatest time", 7L, offset(OffsetSpec.maxTimestamp()));
        var deleted = admin.deleteRecords(Map.of(FIRST, RecordsToDelete.beforeOffset(4)));
        check.same("low watermark", 4L, deleted.lowWatermarks().get(FIRST).get().lowWatermark());
        check.same("earliest after deleting", 4L, offset(OffsetSpec.earliest()));
        var beyond = admin.deleteRecords(Map.of(FIRST, RecordsToDelete.beforeOffset(11)));
        check.refused("deleting beyond the end", OffsetOutOfRangeException.class, beyond.all());
    }
}
