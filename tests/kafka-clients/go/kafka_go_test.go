package clients

import (
	"context"
	"flag"
	"fmt"
	"log"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
)

var follow = flag.String("follow", "", "instead of testing, read this topic: see followTopic")

func TestMain(m *testing.M) {
	flag.Parse()
	if *followsWithFranz {
		followWithFranz(flag.Args())
	} else if *follow == "" {
		m.Run()
	} else if err := followTopic(*follow); err != nil {
		log.Fatal(err)
	}
}

func TestKafkaGo(t *testing.T) {
	ctx, name, address := patience(t), uniqueName(), kafka.TCP(brokers(t)...)
	client := kafka.Client{Addr: address}
	created, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{
		Topics: []kafka.TopicConfig{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}},
	})
	check(t, err)
	check(t, created.Errors[name])

	codecs := []kafka.Compression{0, kafka.Gzip, kafka.Snappy, kafka.Lz4, kafka.Zstd}
	for number, codec := range codecs {
		check(t, write(ctx, name, codec, strconv.Itoa(number)))
	}
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: brokers(t), Topic: name, GroupID: name, MaxWait: time.Second,
	})
	for number := range codecs {
		message, err := reader.ReadMessage(ctx)
		check(t, err)
		expect(t, "offset", message.Offset, int64(number))
		expect(t, "value", string(message.Value), strconv.Itoa(number))
	}
	check(t, reader.Close())
	offsets, err := client.OffsetFetch(ctx, &kafka.OffsetFetchRequest{
		GroupID: name, Topics: map[string][]int{name: {0}},
	})
	check(t, err)
	expect(t, "committed offset", offsets.Topics[name][0].CommittedOffset, int64(len(codecs)))
}

// write stores one record whose key and value are the text.
func write(ctx context.Context, topic string, codec kafka.Compression, text string) error {
	writer := kafka.Writer{
		Addr:  kafka.TCP(strings.Split(*bootstrap, ",")...),
		Topic: topic,
		// The default transport would remember that a new topic does not exist.
		Transport:    &kafka.Transport{},
		Compression:  codec,
		RequiredAcks: kafka.RequireAll,
		BatchSize:    1,
	}
	defer writer.Close()
	return writer.WriteMessages(ctx, kafka.Message{Key: []byte(text), Value: []byte(text)})
}

// followTopic reads a short topic in small fetches until it has fetched at its end. Then it appends
// a record and reads that too. It prints each offset that it gets.
func followTopic(topic string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Second)
	defer cancel()
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers:  strings.Split(*bootstrap, ","),
		Topic:    topic,
		GroupID:  uniqueName(),
		MaxBytes: 1000,
		MaxWait:  time.Second,
	})
	defer reader.Close()
	// Two fetches get the records, and the third meets what follows them.
	polls := time.Tick(10 * time.Millisecond)
	for begun := int64(0); begun < 4 && ctx.Err() == nil; <-polls {
		begun += reader.Stats().Fetches
	}
	if err := write(ctx, topic, 0, "last"); err != nil {
		return err
	}
	for {
		message, err := reader.ReadMessage(ctx)
		if err != nil {
			return err
		}
		fmt.Println(message.Offset)
		if string(message.Value) == "last" {
			return nil
		}
	}
}
