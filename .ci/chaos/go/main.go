// Correct applications on franz-go: correct producer|consumer|copier|worker PROTOCOL
package main

import (
	"context"
	"crypto/rand"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func options(more ...kgo.Opt) []kgo.Opt {
	brokers := strings.Split(os.Getenv("SEEDLOG_BOOTSTRAP"), ",")
	// By default the client waits 5 s for new metadata after a leader has moved.
	more = append(more, kgo.MetadataMinAge(250*time.Millisecond))
	// By default it takes a lost first response for a wrong configuration, and fails the records.
	return append(more, kgo.AlwaysRetryEOF(), kgo.SeedBrokers(brokers...))
}

func inGroup(more ...kgo.Opt) []kgo.Opt {
	return options(append(more, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))...)
}

func produce(running context.Context) {
	client := must(kgo.NewClient(options(kgo.DefaultProduceTopic("orders"))...))
	for running.Err() == nil {
		id := rand.Text()
		client.Produce(context.Background(), kgo.KeyStringRecord(id, id), func(_ *kgo.Record, err error) { must(0, err) })
		time.Sleep(5 * time.Millisecond)
	}
	must(0, client.Flush(context.Background()))
}

func consume(running context.Context) {
	client := must(kgo.NewClient(inGroup(kgo.AutoCommitInterval(500 * time.Millisecond))...))
	defer client.Close()
	for running.Err() == nil {
		// The client commits what an earlier poll has returned, so it must poll without new records too.
		poll, cancel := context.WithTimeout(running, 100*time.Millisecond)
		client.PollFetches(poll)
		cancel()
	}
}

func writeCopies(client *kgo.Client, inputs []*kgo.Record) error {
	var outputs []*kgo.Record
	for _, it := range inputs {
		outputs = append(outputs, kgo.KeySliceRecord(it.Key, it.Value))
	}
	return client.ProduceSync(context.Background(), outputs...).FirstErr()
}

// copyOrders copies orders to invoices exactly once, until it is stopped or meets an error.
func copyOrders(running context.Context) error {
	session := must(kgo.NewGroupTransactSession(inGroup(
		kgo.TransactionalID("copier"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DefaultProduceTopic("invoices"),
	)...))
	defer session.Close()
	// This fences the previous instance, and aborts its transaction.
	if _, _, err := session.Client().ProducerID(context.Background()); err != nil {
		return err
	}
	for running.Err() == nil {
		inputs := session.PollFetches(running).Records()
		if len(inputs) == 0 {
			continue
		}
		if err := session.Begin(); err != nil {
			return err
		}
		isWritten := writeCopies(session.Client(), inputs) == nil
		if _, err := session.End(context.Background(), kgo.TransactionEndTry(isWritten)); err != nil {
			return err
		}
	}
	return nil
}

// work copies orders to invoices at least once, in a share group.
func work(running context.Context) {
	client := must(kgo.NewClient(options(
		kgo.ShareGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DefaultProduceTopic("invoices"),
	)...))
	defer client.Close()
	for running.Err() == nil {
		inputs := client.PollFetches(running).Records()
		must(0, writeCopies(client, inputs))
		for _, it := range inputs {
			it.Ack(kgo.AckAccept)
		}
	}
}

func main() {
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	switch os.Args[1] {
	case "producer":
		produce(running)
	case "consumer":
		consume(running)
	case "worker":
		work(running)
	default:
		for running.Err() == nil {
			if err := copyOrders(running); err != nil {
				log.Print("starting over: ", err)
			}
		}
	}
}
