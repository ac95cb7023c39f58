import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry.ConfigSource;
import org.apache.kafka.clients.admin.DescribeConfigsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.storage.internals.log.LogConfig;

/**
 * Tests with kafka-clients. Arguments: bootstrap servers, an empty topic with one partition, and
 * the name of a public method. The group has the name of the topic.
 */
public record Scenarios(String bootstrap, String topic, Admin admin) {
    public static void main(String[] arguments) throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            var scenarios = new Scenarios(arguments[0], arguments[1], admin);
            Scenarios.class.getMethod(arguments[2]).invoke(scenarios);
        }
    }

    public void everyCodecIsReadBack() throws Exception {
        var codecs = List.of("none", "gzip", "snappy", "lz4", "zstd");
        for (var codec : codecs) {
            try (var producer = producer(Map.of("compression.type", codec))) {
                // Larger than a block of snappy or LZ4.
                producer.send(new ProducerRecord<>(topic, codec, codec.repeat(50_000))).get();
            }
        }
        try (var consumer = consumer(Map.of("isolation.level", "read_committed"))) {
            consumer.assign(Set.of(partition()));
            var records = poll(consumer, codecs.size());
            expect("keys", records.stream().map(ConsumerRecord::key).toList(), codecs);
            records.forEach(record -> expect("value", record.value(), record.key().repeat(50_000)));
        }
    }

    public void onlyReadCommittedSkipsAbortedRecords() throws Exception {
        var written = List.of("first", "aborted", "second", "aborted");
        try (var producer = producer(Map.of("transactional.id", topic))) {
            producer.initTransactions();
            for (var value : written) {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(topic, value)).get();
                if (value.equals("aborted")) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                }
            }
        }
        expect("committed", valuesToTheEnd("read_committed"), List.of("first", "second"));
        expect("uncommitted", valuesToTheEnd("read_uncommitted"), written);
    }

    public void aTimeWithoutRecordsHasNoOffset() throws Exception {
        long now = System.currentTimeMillis();
        try (var consumer = consumer(Map.of())) {
            expect("in an empty topic", offsetAt(consumer, 0), null);
            produceAt(now - 3000, now - 1000, now - 2000);
            expect("before all records", offsetAt(consumer, 0), 0L);
            expect("between records", offsetAt(consumer, now - 2500), 1L);
            expect("in the future", offsetAt(consumer, now + 3_600_000), null);
            var newest = admin.listOffsets(Map.of(partition(), OffsetSpec.maxTimestamp()));
            expect("greatest timestamp", newest.partitionResult(partition()).get().offset(), 1L);
            admin.deleteRecords(Map.of(partition(), RecordsToDelete.beforeOffset(2))).all().get();
            expect("after deleting some", offsetAt(consumer, 0), 2L);
            admin.deleteRecords(Map.of(partition(), RecordsToDelete.beforeOffset(3))).all().get();
            expect("after deleting all", offsetAt(consumer, 0), null);
        }
    }

    public void aStaticMemberRestartsInTheSameGeneration() throws Exception {
        produceAt(System.currentTimeMillis());
        var generations = new ArrayList<Integer>();
        for (int start = 0; start < 2; start++) {
            try (var consumer = consumer(Map.of("group.instance.id", "worker"))) {
                consumer.subscribe(Set.of(topic));
                poll(consumer, 1);
                generations.add(consumer.groupMetadata().generationId());
            }
        }
        expect("generation", generations.get(1), generations.get(0));
    }

    public void theBrokerResolvesASubscriptionPattern() throws Exception {
        produceAt(System.currentTimeMillis());
        try (var consumer = consumer(Map.of("group.protocol", "consumer"))) {
            consumer.subscribe(new SubscriptionPattern(topic + ".*"));
            expect("topic", poll(consumer, 1).get(0).topic(), topic);
            consumer.commitSync();
            expect("offset", consumer.committed(Set.of(partition())).get(partition()).offset(), 1L);
        }
    }

    public void aCommitBeyondTheEndIsStored() throws Exception {
        var offsets = Map.of(partition(), new OffsetAndMetadata(1000, Optional.of(1), "note"));
        try (var consumer = consumer(Map.of())) {
            consumer.assign(Set.of(partition()));
            consumer.commitSync(offsets);
        }
        var stored = admin.listConsumerGroupOffsets(topic).partitionsToOffsetAndMetadata().get();
        expect("offsets", stored, offsets);
    }

    public void topicConfigsHaveKafkasNamesTypesAndSources() throws Exception {
        var name = topic + "-compacted";
        var compacted = new NewTopic(name, 1, (short) 1)
                .configs(Map.of("cleanup.policy", "compact"));
        var created = admin.createTopics(Set.of(compacted)).config(name).get();
        try (var producer = producer(Map.of())) {
            producer.send(new ProducerRecord<>(name, "key", "value")).get();
        }
        var described = configOf(ConfigResource.Type.TOPIC, name);
        for (var config : List.of(created, described)) {
            var missing = new TreeSet<>(LogConfig.nonInternalConfigNames());
            config.entries().forEach(entry -> missing.remove(entry.name()));
            expect("missing configs", missing, Set.of());
            var policy = config.get("cleanup.policy");
            expect("value", policy.value(), "compact");
            expect("source", policy.source(), ConfigSource.DYNAMIC_TOPIC_CONFIG);
            expect("source", config.get("retention.ms").source(), ConfigSource.DEFAULT_CONFIG);
        }
        for (var key : LogConfig.nonInternalConfigNames()) {
            var type = LogConfig.configType(key).orElseThrow().name();
            expect("type of " + key, described.get(key).type().name(), type);
        }
        expect("synonym", described.get("cleanup.policy").synonyms().get(0).value(), "compact");
    }

    /** The calls that kafka-ui and AKHQ make before they show a cluster. */
    public void consolesGetTheirAnswers() throws Exception {
        var cluster = admin.describeCluster();
        int controller = cluster.controller().get().id();
        expect("brokers", cluster.nodes().get().size(), 1);
        expect("listed", admin.listTopics().names().get().contains(topic), true);
        expect("errors of groups", admin.listGroups().errors().get().size(), 0);
        expect("leader", admin.describeMetadataQuorum().quorumInfo().get().leaderId(), controller);

        var config = configOf(ConfigResource.Type.BROKER, String.valueOf(controller));
        expect("num.partitions", config.get("num.partitions").value(), "1");
        expect("its type", config.get("num.partitions").type().name(), "INT");
        var features = admin.describeFeatures().featureMetadata().get().finalizedFeatures();
        boolean hasVersion = features.containsKey("metadata.version")
                || config.get("inter.broker.protocol.version") != null;
        expect("tells a version", hasVersion, true);

        var quotas = admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get();
        expect("quotas", quotas, Map.of());
        expect("ACLs", admin.describeAcls(AclBindingFilter.ANY).values().get().size(), 0);
    }

    private TopicPartition partition() {
        return new TopicPartition(topic, 0);
    }

    private KafkaProducer<String, String> producer(Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        config.put("bootstrap.servers", bootstrap);
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<String, String> consumer(Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        config.put("bootstrap.servers", bootstrap);
        config.put("group.id", topic);
        config.put("auto.offset.reset", "earliest");
        config.put("enable.auto.commit", false);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    private void produceAt(long... timestamps) throws Exception {
        try (var producer = producer(Map.of())) {
            for (long timestamp : timestamps) {
                producer.send(new ProducerRecord<>(topic, 0, timestamp, "key", "value")).get();
            }
        }
    }

    private List<String> valuesToTheEnd(String isolation) {
        try (var consumer = consumer(Map.of("isolation.level", isolation))) {
            consumer.assign(Set.of(partition()));
            var values = new ArrayList<String>();
            long end = consumer.endOffsets(Set.of(partition())).get(partition());
            while (consumer.position(partition()) < end) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> values.add(record.value()));
            }
            return values;
        }
    }

    private Long offsetAt(KafkaConsumer<?, ?> consumer, long timestamp) {
        var found = consumer.offsetsForTimes(Map.of(partition(), timestamp)).get(partition());
        return found == null ? null : found.offset();
    }

    private Config configOf(ConfigResource.Type type, String name) throws Exception {
        var resource = new ConfigResource(type, name);
        var options = new DescribeConfigsOptions().includeSynonyms(true);
        return admin.describeConfigs(Set.of(resource), options).values().get(resource).get();
    }

    private static <K, V> List<ConsumerRecord<K, V>> poll(KafkaConsumer<K, V> consumer, int count) {
        var records = new ArrayList<ConsumerRecord<K, V>>();
        while (records.size() < count) {
            consumer.poll(Duration.ofSeconds(1)).forEach(records::add);
        }
        return records;
    }

    static void expect(String what, Object actual, Object expected) {
        if (!Objects.equals(actual, expected)) {
            throw new AssertionError(what + ": expected " + expected + ", got " + actual);
        }
    }
}
