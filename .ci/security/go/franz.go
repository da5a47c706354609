package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func franzGo(ctx context.Context, it trip) []byte {
	login := scram.Auth{User: it.user, Pass: it.secret}
	token := func(context.Context) (oauth.Auth, error) { return oauth.Auth{Token: it.token()}, nil }
	mechanisms := map[string][]sasl.Mechanism{
		"PLAIN":         {plain.Auth{User: it.user, Pass: it.secret}.AsMechanism()},
		"SCRAM-SHA-256": {login.AsSha256Mechanism()},
		"SCRAM-SHA-512": {login.AsSha512Mechanism()},
		"OAUTHBEARER":   {oauth.Oauth(token)},
		"certificate":   nil,
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(it.addr), kgo.SASL(mechanisms[it.mechanism]...), kgo.DialTLSConfig(it.tls),
		kgo.ConsumerGroup(it.group), kgo.ConsumeTopics(it.topic), kgo.DisableAutoCommit())
	must(err)
	defer client.Close()
	must(client.ProduceSync(ctx, &kgo.Record{Topic: it.topic, Value: it.value}).FirstErr())
	for {
		fetches := client.PollFetches(ctx)
		must(fetches.Err())
		if records := fetches.Records(); len(records) > 0 {
			must(client.CommitRecords(ctx, records...))
			return records[0].Value
		}
	}
}
