package clients

import (
	"strconv"
	"testing"

	"github.com/IBM/sarama"
)

const saramaRecords = 20

// Sarama picks the version of each request by the Kafka release that it is configured for.
func TestSarama(t *testing.T) {
	for _, release := range []string{"2.4.0", "2.8.0", "3.6.0", "4.0.0"} {
		t.Run(release, func(t *testing.T) {
			config, name := saramaConfig(t, release), uniqueName()
			admin, err := sarama.NewClusterAdmin(brokers(t), config)
			check(t, err)
			defer admin.Close()
			retention := "3600000"
			check(t, admin.CreateTopic(name, &sarama.TopicDetail{
				NumPartitions:     1,
				ReplicationFactor: 1,
				ConfigEntries:     map[string]*string{"retention.ms": &retention},
			}, false))

			saramaProduce(t, config, name)
			saramaConsume(t, config, name)

			configs, err := admin.DescribeConfig(sarama.ConfigResource{
				Type: sarama.TopicResource, Name: name, ConfigNames: []string{"retention.ms"},
			})
			check(t, err)
			expect(t, "retention.ms", configs[0].Value, retention)
			groups, err := admin.ListConsumerGroups()
			check(t, err)
			expect(t, "protocol type", groups[name], "consumer")
			offsets, err := admin.ListConsumerGroupOffsets(name, nil)
			check(t, err)
			expect(t, "committed offset", offsets.GetBlock(name, 0).Offset, saramaRecords)
			check(t, admin.DeleteConsumerGroup(name))
			check(t, admin.DeleteTopic(name))
		})
	}
}

func saramaConfig(t *testing.T, release string) *sarama.Config {
	version, err := sarama.ParseKafkaVersion(release)
	check(t, err)
	config := sarama.NewConfig()
	config.Version = version
	config.ApiVersionsRequest = false
	config.Net.MaxOpenRequests = 1
	config.Admin.Timeout = config.Net.ReadTimeout
	config.Metadata.Retry.Max = 100
	config.Producer.Retry.Max = 100
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Compression = sarama.CompressionSnappy
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	return config
}

func saramaProduce(t *testing.T, config *sarama.Config, topic string) {
	producer, err := sarama.NewSyncProducer(brokers(t), config)
	check(t, err)
	defer producer.Close()
	for number := range saramaRecords {
		value := sarama.StringEncoder(strconv.Itoa(number))
		_, offset, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: value})
		check(t, err)
		expect(t, "offset", offset, int64(number))
	}
}

func saramaConsume(t *testing.T, config *sarama.Config, name string) {
	group, err := sarama.NewConsumerGroup(brokers(t), name, config)
	check(t, err)
	var read collector
	check(t, group.Consume(patience(t), []string{name}, &read))
	check(t, group.Close())
	expect(t, "records", len(read.values), saramaRecords)
	for number, value := range read.values {
		expect(t, "value", value, strconv.Itoa(number))
	}
}

// collector ends the session when it has all records.
type collector struct{ values []string }

func (*collector) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*collector) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c *collector) ConsumeClaim(
	session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim,
) error {
	for message := range claim.Messages() {
		c.values = append(c.values, string(message.Value))
		session.MarkMessage(message, "")
		if len(c.values) == saramaRecords {
			break
		}
	}
	return nil
}
