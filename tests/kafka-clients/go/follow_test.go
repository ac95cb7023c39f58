package clients

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

var followsWithFranz = flag.Bool("franz", false, "instead of testing, read: see followWithFranz")

// followWithFranz reads as ../java/kafka/Follow.java does, with the same arguments.
func followWithFranz(arguments []string) {
	for _, isolation := range []string{"committed", "uncommitted"} {
		for _, mode := range []string{"group", "offset"} {
			go func() {
				fmt.Printf("%s-%s %v\n", mode, isolation, printRecords(arguments, mode, isolation))
			}()
		}
	}
	select {}
}

// printRecords prints records until it meets an error.
func printRecords(arguments []string, mode, isolation string) error {
	topic := arguments[1]
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(arguments[0], ",")...),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
	}
	if isolation == "committed" {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if mode == "group" {
		group := arguments[2] + "-" + isolation
		options = append(options, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic))
	} else {
		offset, err := strconv.ParseInt(arguments[3], 10, 64)
		if err != nil {
			return err
		}
		stored := map[string]map[int32]kgo.Offset{topic: {0: kgo.NoResetOffset().At(offset)}}
		options = append(options, kgo.ConsumePartitions(stored))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	for {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			fmt.Printf("%s-%s %s\n", mode, isolation, record.Value)
		}
	}
}
