package main

import (
	"context"
	"log"
	"sync"

	"github.com/IBM/sarama"
)

func saramaProduce(at target, codec string, records []record) {
	config := sarama.NewConfig()
	config.Producer.Idempotent = true
	config.Net.MaxOpenRequests = 1
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	must(config.Producer.Compression.UnmarshalText([]byte(codec)))
	producer, err := sarama.NewSyncProducer([]string{at.addr}, config)
	must(err)
	var messages []*sarama.ProducerMessage
	for _, it := range records {
		messages = append(messages, &sarama.ProducerMessage{
			Topic:     at.topic,
			Partition: int32(it.partition),
			Key:       sarama.StringEncoder(it.key),
			Value:     sarama.StringEncoder(it.value),
		})
	}
	must(producer.SendMessages(messages))
	for i, message := range messages {
		show(int(message.Partition), message.Offset, []byte(records[i].key), []byte(records[i].value))
	}
	must(producer.Close())
}

// A group member that takes so many records, over all its partitions.
type member struct {
	sync.Mutex
	left int
	done context.CancelFunc
}

func (*member) Setup(sarama.ConsumerGroupSession) error { return nil }

func (*member) Cleanup(session sarama.ConsumerGroupSession) error {
	session.Commit()
	return nil
}

func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		m.Lock()
		if m.left > 0 {
			show(int(message.Partition), message.Offset, message.Key, message.Value)
			session.MarkMessage(message, "")
			m.left--
		}
		if m.left == 0 {
			m.done()
		}
		m.Unlock()
	}
	return nil
}

func saramaConsume(ctx context.Context, at target, group string, count int) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	consumer, err := sarama.NewConsumerGroup([]string{at.addr}, group, config)
	must(err)
	ctx, done := context.WithCancel(ctx)
	defer done()
	handler := &member{left: count, done: done}
	for ctx.Err() == nil {
		must(consumer.Consume(ctx, []string{at.topic}, handler))
	}
	must(consumer.Close())
	if handler.left > 0 {
		log.Fatalf("%d of %d records did not come", handler.left, count)
	}
}
