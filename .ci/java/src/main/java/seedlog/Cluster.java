package seedlog;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The AdminClient as the operator of brokers 1 to 3: the quorum, feature levels, reassignments and elections. */
final class Cluster {
    private static final TopicPartition MOVED = new TopicPartition("moved", 0);
    private static final String FEATURE = "seedlog.version";
    private final Checks check = new Checks();
    private final Admin admin;
    private final String address;

    Cluster(Admin admin, String address) {
        this.admin = admin;
        this.address = address;
    }

    void run() throws Exception {
        check.becomes("brokers", 3, () -> admin.describeCluster().nodes().get().size());
        features();
        voters();
        fill();
        throttled("leader", 1, List.of(2, 1));
        throttled("follower", 3, List.of(3, 2));
        elections();
        System.out.printf("   java: a cluster's operator, %d answers as they should be%n", check.count);
    }

    private KafkaFuture<Void> level(int level, FeatureUpdate.UpgradeType type) {
        return admin.updateFeatures(Map.of(FEATURE, new FeatureUpdate((short) level, type)), new UpdateFeaturesOptions()).all();
    }

    private void features() throws Exception {
        check.refused("no such level", InvalidUpdateVersionException.class, level(99, FeatureUpdate.UpgradeType.UPGRADE));
        for (short to = 1; to <= 2; to++) {
            level(to, to == 1 ? FeatureUpdate.UpgradeType.SAFE_DOWNGRADE : FeatureUpdate.UpgradeType.UPGRADE).get();
            check.becomes("the level", to,
                () -> admin.describeFeatures().featureMetadata().get().finalizedFeatures().get(FEATURE).maxVersionLevel());
        }
    }

    private QuorumInfo quorum() throws Exception {
        return admin.describeMetadataQuorum().quorumInfo().get();
    }

    private void voters() throws Exception {
        check.becomes("the voters' addresses", Set.of(1, 2, 3), () -> quorum().nodes().keySet());
        QuorumInfo quorum = quorum();
        var voter = quorum.voters().stream().filter(it -> it.replicaId() != quorum.leaderId()).findFirst().orElseThrow();
        int id = voter.replicaId();
        Uuid folder = voter.replicaDirectoryId();
        var endpoints = Set.copyOf(quorum.nodes().get(id).endpoints());
        check.refused("a voter twice", DuplicateVoterException.class, admin.addRaftVoter(id, folder, endpoints).all());
        admin.removeRaftVoter(id, folder).all().get();
        check.same("observers", List.of(id), quorum().observers().stream().map(it -> it.replicaId()).toList());
        check.refused("no voter", VoterNotFoundException.class, admin.removeRaftVoter(id, folder).all());
        check.refused("a broker that runs", InvalidRequestException.class, admin.unregisterBroker(id).all());
        check.refused("no such broker", BrokerIdNotRegisteredException.class, admin.unregisterBroker(9).all());
        admin.addRaftVoter(id, folder, endpoints).all().get();
        check.same("voters", 3, quorum().voters().size());
    }

    /** With more than a replica gets in one answer. */
    private void fill() throws Exception {
        admin.createTopics(List.of(new NewTopic(MOVED.topic(), Map.of(0, List.of(1))))).all().get();
        var bytes = new ByteArraySerializer();
        try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", address), bytes, bytes)) {
            for (int n = 0; n < 8; n++) {
                producer.send(new ProducerRecord<>(MOVED.topic(), new byte[600_000])).get();
            }
        }
        check.refused("no such replica", InvalidReplicaAssignmentException.class, reassign(List.of(1, 9)));
        check.refused("nothing to cancel", NoReassignmentInProgressException.class, reassign(null));
    }

    private KafkaFuture<Void> reassign(List<Integer> replicas) {
        var target = Optional.ofNullable(replicas).map(NewPartitionReassignment::new);
        return admin.alterPartitionReassignments(Map.of(MOVED, target)).all();
    }

    private TopicPartitionInfo described() throws Exception {
        return admin.describeTopics(List.of(MOVED.topic())).allTopicNames().get().get(MOVED.topic()).partitions().get(0);
    }

    /** -1 if this broker has no replica. */
    private long sizeAt(int broker) throws Exception {
        var folder = admin.describeLogDirs(List.of(broker)).allDescriptions().get().get(broker).values().iterator().next();
        return folder.replicaInfos().containsKey(MOVED) ? folder.replicaInfos().get(MOVED).size() : -1;
    }

    /** As kafka-reassign-partitions does it. */
    private void throttle(String side, int broker, AlterConfigOp.OpType how) throws Exception {
        var rate = new AlterConfigOp(new ConfigEntry(side + ".replication.throttled.rate", "100"), how);
        var replicas = new AlterConfigOp(new ConfigEntry(side + ".replication.throttled.replicas", "0:" + broker), how);
        admin.incrementalAlterConfigs(Map.of(
            new ConfigResource(ConfigResource.Type.BROKER, "" + broker), List.of(rate),
            new ConfigResource(ConfigResource.Type.TOPIC, MOVED.topic()), List.of(replicas))).all().get();
    }

    /** The first of the target is new, and gets stuck at this broker's throttle until that is taken away. */
    private void throttled(String side, int broker, List<Integer> target) throws Exception {
        int added = target.get(0);
        throttle(side, broker, AlterConfigOp.OpType.SET);
        reassign(target).get();
        check.becomes("the first answer", true, () -> sizeAt(added) > 0);
        for (int n = 0; n < 50; n++) {
            admin.listPartitionReassignments().reassignments().get();
        }
        var listed = admin.listPartitionReassignments(Set.of(MOVED)).reassignments().get().get(MOVED);
        check.same("adding", List.of(added), listed.addingReplicas());
        check.same("removing", target.contains(1) ? List.of() : List.of(1), listed.removingReplicas());
        check.same("no second answer", true, sizeAt(added) < 1_000_000);
        reassign(null).get();
        check.becomes("cancelled", -1L, () -> sizeAt(added));
        reassign(target).get();
        throttle(side, broker, AlterConfigOp.OpType.DELETE);
        check.becomes("arrived", Map.of(), () -> admin.listPartitionReassignments().reassignments().get());
        check.becomes("replicas", target, () -> described().replicas().stream().map(Node::id).toList());
        check.same("all is copied", sizeAt(target.get(1)), sizeAt(added));
    }

    private void elections() throws Exception {
        for (ElectionType type : ElectionType.values()) {
            check.refused("no need", ElectionNotNeededException.class, admin.electLeaders(type, Set.of(MOVED)).all());
        }
        reassign(List.of(2, 3)).get();
        check.same("elected", Map.of(MOVED, Optional.empty()), admin.electLeaders(ElectionType.PREFERRED, null).partitions().get());
        check.becomes("the leader", 2, () -> described().leader().id());
    }
}
