package main

import (
	"slices"

	"github.com/IBM/sarama"
)

type saramaClient struct {
	brokers  []string
	id       string
	producer sarama.SyncProducer
}

func (it *saramaClient) start() (err error) {
	config := sarama.NewConfig()
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent, config.Producer.RequiredAcks = true, sarama.WaitForAll
	config.Producer.Transaction.ID = it.id
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	it.producer, err = sarama.NewSyncProducer(it.brokers, config)
	return err
}

func (it *saramaClient) begin() error {
	return it.producer.BeginTxn()
}

func (it *saramaClient) send(topic string, partition int32, value string) error {
	message := sarama.ProducerMessage{Topic: topic, Partition: partition, Value: sarama.StringEncoder(value)}
	_, _, err := it.producer.SendMessage(&message)
	return err
}

func (it *saramaClient) end(commits bool) error {
	if commits {
		return it.producer.CommitTxn()
	}
	return it.producer.AbortTxn()
}

// Sarama ends no transaction that has only offsets, so this one has a record too. The record is empty.
func (it *saramaClient) commitOffset(group, topic string, offset int64) error {
	if err := it.begin(); err != nil {
		return err
	}
	offsets := map[string][]*sarama.PartitionOffsetMetadata{topic: {{Partition: 0, Offset: offset}}}
	if err := it.producer.AddOffsetsToTxn(offsets, group); err != nil {
		return err
	}
	if err := it.send(topic, 1, ""); err != nil {
		return err
	}
	return it.end(true)
}

func (it *saramaClient) read(topic, last string) (values []string, err error) {
	config := sarama.NewConfig()
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	consumer, err := sarama.NewConsumer(it.brokers, config)
	if err != nil {
		return nil, err
	}
	partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	for err == nil && !slices.Contains(values, last) {
		values = append(values, string((<-partition.Messages()).Value))
	}
	return values, err
}
