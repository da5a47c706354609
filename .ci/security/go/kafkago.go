package main

import (
	"context"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

func kafkaGo(ctx context.Context, it trip) []byte {
	var mechanism sasl.Mechanism = plain.Mechanism{Username: it.user, Password: it.secret}
	hashes := map[string]scram.Algorithm{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}
	if hash, isScram := hashes[it.mechanism]; isScram {
		var err error
		mechanism, err = scram.Mechanism(hash, it.user, it.secret)
		must(err)
	} else if it.mechanism == "certificate" {
		mechanism = nil
	}
	writer := &kafka.Writer{
		Addr:         kafka.TCP(it.addr),
		Topic:        it.topic,
		RequiredAcks: kafka.RequireAll,
		BatchSize:    1,
		Transport:    &kafka.Transport{SASL: mechanism, TLS: it.tls, DialTimeout: time.Minute},
	}
	must(writer.WriteMessages(ctx, kafka.Message{Value: it.value}))
	must(writer.Close())

	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{it.addr},
		Topic:   it.topic,
		GroupID: it.group,
		// Close waits for the fetch that is under way, 10 s by default.
		MaxWait: 500 * time.Millisecond,
		Dialer:  &kafka.Dialer{SASLMechanism: mechanism, TLS: it.tls},
	})
	message, err := reader.FetchMessage(ctx)
	must(err)
	must(reader.CommitMessages(ctx, message))
	must(reader.Close())
	return message.Value
}
