package main

import (
	"context"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// Sarama leaves SCRAM's messages to the application.
type conversation struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (c *conversation) Begin(user, password, authorizationID string) error {
	client, err := c.hash.NewClient(user, password, authorizationID)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

// Token makes a trip a sarama.AccessTokenProvider.
func (it trip) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: it.token()}, nil
}

// A group member that commits one record and leaves.
type member struct {
	value []byte
	leave context.CancelFunc
}

func (*member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	if message, isOpen := <-claim.Messages(); isOpen {
		m.value = message.Value
		session.MarkMessage(message, "")
		session.Commit()
		m.leave()
	}
	return nil
}

func saramaTrip(ctx context.Context, it trip) []byte {
	config := sarama.NewConfig()
	config.Net.TLS.Enable, config.Net.TLS.Config = it.tls != nil, it.tls
	login := &config.Net.SASL
	login.Enable, login.Mechanism = it.mechanism != "certificate", sarama.SASLMechanism(it.mechanism)
	login.User, login.Password = it.user, it.secret
	login.TokenProvider = it
	hashes := map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}
	login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{hash: hashes[it.mechanism]} }
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest

	producer, err := sarama.NewSyncProducer([]string{it.addr}, config)
	must(err)
	_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: it.topic, Value: sarama.ByteEncoder(it.value)})
	must(err)
	must(producer.Close())

	consumer, err := sarama.NewConsumerGroup([]string{it.addr}, it.group, config)
	must(err)
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	handler := &member{leave: leave}
	for ctx.Err() == nil {
		must(consumer.Consume(ctx, []string{it.topic}, handler))
	}
	must(consumer.Close())
	return handler.value
}
