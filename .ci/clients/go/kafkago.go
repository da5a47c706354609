package main

import (
	"context"
	"time"

	"github.com/segmentio/kafka-go"
)

// Writes without idempotence, which kafka-go lacks. A large record gets a batch of its own.
func kafkaGoProduce(ctx context.Context, at target, codec string, records []record) {
	writer := &kafka.Writer{
		Addr:         kafka.TCP(at.addr),
		Topic:        at.topic,
		RequiredAcks: kafka.RequireAll,
		BatchBytes:   150_000,
		BatchTimeout: 10 * time.Millisecond,
		Balancer: kafka.BalancerFunc(func(message kafka.Message, _ ...int) int {
			return message.WriterData.(int)
		}),
		Completion: func(messages []kafka.Message, err error) {
			must(err)
			for _, message := range messages {
				show(message.Partition, message.Offset, message.Key, message.Value)
			}
		},
	}
	must(writer.Compression.UnmarshalText([]byte(codec)))
	var messages []kafka.Message
	for _, it := range records {
		messages = append(messages, kafka.Message{WriterData: it.partition, Key: []byte(it.key), Value: []byte(it.value)})
	}
	must(writer.WriteMessages(ctx, messages...))
	must(writer.Close())
}

// Reads in the group, or partition 0 if the group is empty.
func kafkaGoRead(ctx context.Context, at target, group string, count int) {
	// Close waits for the fetch that is under way, 10 s by default.
	wait := 500 * time.Millisecond
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{at.addr}, Topic: at.topic, GroupID: group, MaxWait: wait})
	var read []kafka.Message
	for range count {
		message, err := reader.FetchMessage(ctx)
		must(err)
		show(message.Partition, message.Offset, message.Key, message.Value)
		read = append(read, message)
	}
	if group != "" {
		must(reader.CommitMessages(ctx, read...))
	}
	must(reader.Close())
}

func kafkaGoCommit(ctx context.Context, at target, group string, offset int) {
	client := &kafka.Client{Addr: kafka.TCP(at.addr)}
	answer, err := client.OffsetCommit(ctx, &kafka.OffsetCommitRequest{
		GroupID:      group,
		GenerationID: -1,
		Topics:       map[string][]kafka.OffsetCommit{at.topic: {{Partition: 0, Offset: int64(offset)}}},
	})
	must(err)
	must(answer.Topics[at.topic][0].Error)
}
