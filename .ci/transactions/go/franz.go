package main

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var ctx = context.Background()

type franz struct {
	brokers  []string
	id       string
	producer *kgo.Client
}

func (it *franz) start() (err error) {
	it.producer, err = kgo.NewClient(kgo.SeedBrokers(it.brokers...), kgo.TransactionalID(it.id),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err == nil {
		_, _, err = it.producer.ProducerID(ctx)
	}
	return err
}

func (it *franz) flood(topic string, partitions, from, to int) (err error) {
	if it.producer == nil {
		it.producer, err = kgo.NewClient(kgo.SeedBrokers(it.brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerLinger(time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond))
		if err != nil {
			return err
		}
	}
	var first kgo.FirstErrPromise
	for number := from; number < to; number++ {
		record := kgo.Record{Topic: topic, Partition: int32(number % partitions), Value: []byte(strconv.Itoa(number))}
		it.producer.Produce(ctx, &record, first.Promise())
		if number%4 == 0 {
			time.Sleep(time.Millisecond)
		}
	}
	return first.Err()
}

func (it *franz) begin() error {
	return it.producer.BeginTransaction()
}

func (it *franz) send(topic string, partition int32, value string) error {
	return it.producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}).FirstErr()
}

func (it *franz) end(commits bool) error {
	return it.producer.EndTransaction(ctx, kgo.TransactionEndTry(commits))
}

// franz-go commits only offsets that it has read as a member.
func (it *franz) commitOffset(group, topic string, offset int64) error {
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(it.brokers...), kgo.TransactionalID(it.id),
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}
	defer session.Close()
	if err := session.Begin(); err != nil {
		return err
	}
	for next := int64(0); next < offset; {
		for _, record := range session.PollRecords(ctx, 1).Records() {
			if record.Partition == 0 {
				next = record.Offset + 1
			}
		}
	}
	isCommitted, err := session.End(ctx, kgo.TryCommit)
	if err == nil && !isCommitted {
		return errors.New("the session has aborted")
	}
	return err
}

func (it *franz) read(topic, last string) (values []string, err error) {
	first := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(it.brokers...), kgo.ConsumePartitions(first),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for err == nil && !slices.Contains(values, last) {
		fetches := consumer.PollFetches(ctx)
		fetches.EachRecord(func(record *kgo.Record) { values = append(values, string(record.Value)) })
		err = fetches.Err()
	}
	return values, err
}
