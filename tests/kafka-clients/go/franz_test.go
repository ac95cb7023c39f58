package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func franzClient(t *testing.T, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(brokers(t)...))...)
	check(t, err)
	t.Cleanup(client.Close)
	return client
}

func TestFranzGroupReadsEveryCodec(t *testing.T) {
	ctx, name := patience(t), uniqueName()
	admin := kadm.NewClient(franzClient(t))
	_, err := admin.CreateTopic(ctx, 1, -1, nil, name)
	check(t, err)

	// In the order of their numbers in a record batch.
	codecs := []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(),
		kgo.Lz4Compression(), kgo.ZstdCompression(),
	}
	value := strings.Repeat("compressible ", 100)
	for _, codec := range codecs {
		producer := franzClient(t, kgo.ProducerBatchCompression(codec))
		record := &kgo.Record{Topic: name, Value: []byte(value)}
		check(t, producer.ProduceSync(ctx, record).FirstErr())
	}

	consumer := franzClient(t, kgo.ConsumerGroup(name), kgo.ConsumeTopics(name),
		kgo.DisableAutoCommit(), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var records []*kgo.Record
	for len(records) < len(codecs) {
		fetches := consumer.PollFetches(ctx)
		check(t, fetches.Err())
		records = append(records, fetches.Records()...)
	}
	for number, record := range records {
		expect(t, "value", string(record.Value), value)
		expect(t, "codec", int(record.Attrs.CompressionType()), number)
	}

	check(t, consumer.CommitRecords(ctx, records[2]))
	lags, err := admin.Lag(ctx, name)
	check(t, err)
	check(t, lags.Error())
	expect(t, "lag", lags[name].Lag.Total(), 2)
}

func TestFranzSkipsAbortedRecordsOnlyWithReadCommitted(t *testing.T) {
	ctx, name := patience(t), uniqueName()
	producer := franzClient(t, kgo.TransactionalID(name), kgo.DefaultProduceTopic(name))
	_, err := kadm.NewClient(producer).CreateTopic(ctx, 1, -1, nil, name)
	check(t, err)
	for _, value := range []string{"first", "aborted", "second"} {
		check(t, producer.BeginTransaction())
		check(t, producer.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr())
		check(t, producer.EndTransaction(ctx, value != "aborted"))
	}

	readToSecond := func(isolation kgo.IsolationLevel) string {
		consumer := franzClient(t, kgo.ConsumeTopics(name), kgo.FetchIsolationLevel(isolation))
		var values []string
		for !slices.Contains(values, "second") {
			fetches := consumer.PollFetches(ctx)
			check(t, fetches.Err())
			for _, record := range fetches.Records() {
				values = append(values, string(record.Value))
			}
		}
		return strings.Join(values, " ")
	}
	expect(t, "committed", readToSecond(kgo.ReadCommitted()), "first second")
	expect(t, "uncommitted", readToSecond(kgo.ReadUncommitted()), "first aborted second")
}

// Redpanda Console and kminion are built on these calls.
func TestFranzDescribesTheCluster(t *testing.T) {
	ctx, name := patience(t), uniqueName()
	client := franzClient(t)
	admin := kadm.NewClient(client)
	_, err := admin.CreateTopic(ctx, 1, -1, nil, name)
	check(t, err)
	check(t, client.ProduceSync(ctx, &kgo.Record{Topic: name}).FirstErr())

	metadata, err := admin.Metadata(ctx)
	check(t, err)
	expect(t, "length of the cluster id", len(metadata.Cluster), 22)
	versions, err := admin.ApiVersions(ctx)
	check(t, err)
	check(t, versions[metadata.Controller].Err)
	ends, err := admin.ListEndOffsets(ctx, name)
	check(t, err)
	expect(t, "end offset", ends[name][0].Offset, 1)
	directories, err := admin.DescribeAllLogDirs(ctx, nil)
	check(t, err)
	_, found := directories[metadata.Controller].LookupPartition(name, 0)
	expect(t, "the partition is in a log directory", found, true)
}
