package seedlog;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConsumerGroupDescription;
import org.apache.kafka.clients.admin.ListGroupsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.errors.GroupNotEmptyException;
import org.apache.kafka.common.errors.GroupSubscribedToTopicException;
import org.apache.kafka.common.errors.UnknownMemberIdException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Two consumers of one protocol share a topic, and the admin client looks at their group and changes it. */
final class Groups {
    private final Checks check = new Checks();
    private final List<Member> members = new ArrayList<>();
    private final List<String> read = new ArrayList<>();
    private final Admin admin;
    private final String address;
    private final String protocol;
    private final String name;
    private int written;

    Groups(Admin admin, String address, String protocol) {
        this.admin = admin;
        this.address = address;
        this.protocol = protocol;
        this.name = "java-" + protocol;
    }

    /** A consumer in a thread of its own, since a rebalance needs all members to poll at once. */
    private final class Member extends Thread {
        private final KafkaConsumer<String, String> consumer;
        private volatile boolean leaving;
        private volatile int owns;

        Member(boolean byPattern) {
            Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", address, "group.id", name,
                "group.protocol", protocol, "auto.offset.reset", "earliest", "auto.commit.interval.ms", 200));
            if (protocol.equals("classic")) {
                settings.put("heartbeat.interval.ms", 500);
            }
            consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
            if (byPattern) {
                consumer.subscribe(new SubscriptionPattern("java-cons.*"));
            } else {
                consumer.subscribe(List.of(name));
            }
            setUncaughtExceptionHandler((thread, failure) -> {
                failure.printStackTrace();
                System.exit(1);
            });
            start();
        }

        @Override
        public void run() {
            while (!leaving) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    synchronized (read) {
                        read.add(record.value());
                    }
                }
                owns = consumer.assignment().size();
            }
            consumer.close();
        }

        void leave() throws InterruptedException {
            leaving = true;
            join();
            members.remove(this);
        }
    }

    void run() throws Exception {
        admin.createTopics(List.of(new NewTopic(name, 4, (short) 1))).all().get();
        members.add(new Member(false));
        // Only KIP-848 has patterns that the broker resolves.
        members.add(new Member(protocol.equals("consumer")));
        settle(List.of(2, 2));
        writeAndRead();
        whileInUse();
        members.get(0).leave();
        settle(List.of(4));
        writeAndRead();
        members.get(0).leave();
        whenEmpty();
        System.out.printf("   java group of the %s protocol: %d records read once each, %d answers | held%n",
            protocol, written, check.count);
    }

    private ConsumerGroupDescription describe() throws Exception {
        return admin.describeConsumerGroups(List.of(name)).all().get().get(name);
    }

    private void settle(List<Integer> shares) throws Exception {
        check.becomes("shares", shares, () -> members.stream().map(member -> member.owns).toList());
        check.becomes("state", GroupState.STABLE, () -> describe().groupState());
        var assigned = describe().members().stream().map(member -> member.assignment().topicPartitions()).toList();
        check.same("described shares", shares, assigned.stream().map(Set::size).toList());
        check.same("described partitions", 4L, assigned.stream().flatMap(Set::stream).distinct().count());
    }

    private Map<Integer, Long> offsets() throws Exception {
        Map<Integer, Long> offsets = new TreeMap<>();
        admin.listConsumerGroupOffsets(name).partitionsToOffsetAndMetadata().get()
            .forEach((partition, committed) -> offsets.put(partition.partition(), committed.offset()));
        return offsets;
    }

    private void writeAndRead() throws Exception {
        try (var producer = Topics.producer(address)) {
            for (int n = 0; n < 200; n++) {
                producer.send(new ProducerRecord<>(name, n % 4, null, Integer.toString(written++)));
            }
        }
        long end = written / 4;
        check.becomes("commits", Map.of(0, end, 1, end, 2, end, 3, end), this::offsets);
        synchronized (read) {
            check.same("records", IntStream.range(0, written).boxed().toList(),
                read.stream().map(Integer::valueOf).sorted().toList());
        }
    }

    private boolean isListed(GroupState state, GroupType type) throws Exception {
        var options = new ListGroupsOptions().inGroupStates(Set.of(state)).withTypes(Set.of(type));
        return admin.listGroups(options).all().get().stream().anyMatch(group -> group.groupId().equals(name));
    }

    private void whileInUse() throws Exception {
        GroupType type = GroupType.parse(protocol);
        GroupType other = type == GroupType.CLASSIC ? GroupType.CONSUMER : GroupType.CLASSIC;
        check.same("type", type, describe().type());
        check.same("assignor", type == GroupType.CLASSIC ? "range" : "uniform", describe().partitionAssignor());
        check.same("listed", true, isListed(GroupState.STABLE, type));
        check.same("listed as empty", false, isListed(GroupState.EMPTY, type));
        check.same("listed with the other type", false, isListed(GroupState.STABLE, other));
        var first = new TopicPartition(name, 0);
        check.refused("deleting it", GroupNotEmptyException.class, admin.deleteConsumerGroups(List.of(name)).all());
        check.refused("deleting its offsets", GroupSubscribedToTopicException.class,
            admin.deleteConsumerGroupOffsets(name, Set.of(first)).all());
        check.refused("altering its offsets", UnknownMemberIdException.class,
            admin.alterConsumerGroupOffsets(name, Map.of(first, new OffsetAndMetadata(1))).partitionResult(first));
    }

    private void whenEmpty() throws Exception {
        check.becomes("state", GroupState.EMPTY, () -> describe().groupState());
        var first = new TopicPartition(name, 0);
        var altered = new OffsetAndMetadata(7, "by hand");
        admin.alterConsumerGroupOffsets(name, Map.of(first, altered)).all().get();
        check.same("altered", altered,
            admin.listConsumerGroupOffsets(name).partitionsToOffsetAndMetadata().get().get(first));
        admin.deleteConsumerGroupOffsets(name, Set.of(new TopicPartition(name, 1))).all().get();
        check.same("offsets", Map.of(0, 7L, 2, 100L, 3, 100L), offsets());
        admin.deleteConsumerGroups(List.of(name)).all().get();
        check.same("offsets of a deleted group", Map.of(), offsets());
        check.same("a deleted group is listed", false, isListed(GroupState.EMPTY, GroupType.parse(protocol)));
        check.refused("describing a deleted group", GroupIdNotFoundException.class,
            admin.describeConsumerGroups(List.of(name)).all());
        check.refused("deleting it again", GroupIdNotFoundException.class, admin.deleteConsumerGroups(List.of(name)).all());
    }
}
