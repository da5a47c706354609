// Services that copy orders to invoices with one mistake each, and their correct twins: pairs NAME wrong|right
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	isRight    = os.Args[2] == "right"
	background = context.Background()
)

func options(more ...kgo.Opt) []kgo.Opt {
	brokers := strings.Split(os.Getenv("SEEDLOG_BOOTSTRAP"), ",")
	return append(more, kgo.SeedBrokers(brokers...), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.DefaultProduceTopic("invoices"))
}

func invoices(orders []*kgo.Record) (all []*kgo.Record) {
	for _, it := range orders {
		all = append(all, kgo.KeySliceRecord(it.Key, it.Value))
	}
	return all
}

func commit(client *kgo.Client) {
	if err := client.CommitUncommittedOffsets(background); err != nil {
		log.Print("the records will come again: ", err)
	}
}

// The wrong form gives its writes the context that SIGTERM cancels, and takes that error for a clean end.
func commitsAtShutdownWithoutItsOutput(running context.Context) error {
	client, err := kgo.NewClient(options(kgo.DisableAutoCommit())...)
	if err != nil {
		return err
	}
	defer client.Close()
	for running.Err() == nil {
		var orders []*kgo.Record
		window, cancel := context.WithTimeout(running, 500*time.Millisecond)
		for window.Err() == nil {
			orders = append(orders, client.PollFetches(window).Records()...)
		}
		cancel()
		writing := running
		if isRight {
			writing = background
		}
		err := client.ProduceSync(writing, invoices(orders)...).FirstErr()
		if err != nil && !errors.Is(err, context.Canceled) {
			return err
		}
		commit(client)
	}
	return nil
}

// The right form has one goroutine for each key, and the wrong one for each record.
func handlesOneKeyInParallel(running context.Context) error {
	client, err := kgo.NewClient(options()...)
	if err != nil {
		return err
	}
	defer client.Close()
	for running.Err() == nil {
		jobs := map[string][]*kgo.Record{}
		poll, cancel := context.WithTimeout(running, 100*time.Millisecond)
		for _, it := range client.PollFetches(poll).Records() {
			name := string(it.Value)
			if isRight {
				name = string(it.Key)
			}
			jobs[name] = append(jobs[name], it)
		}
		cancel()
		var all sync.WaitGroup
		for _, orders := range jobs {
			all.Go(func() {
				for client.ProduceSync(background, invoices(orders)...).FirstErr() != nil {
					log.Print("sending again")
				}
			})
		}
		all.Wait()
	}
	return nil
}

func commitsATransactionAfterAFailedSend(running context.Context) error {
	session, err := kgo.NewGroupTransactSession(options(kgo.TransactionalID("billing"))...)
	if err != nil {
		return err
	}
	defer session.Close()
	// This fences the previous process, and aborts its transaction.
	if _, _, err := session.Client().ProducerID(background); err != nil {
		return err
	}
	for running.Err() == nil {
		orders := session.PollFetches(running).Records()
		if len(orders) == 0 {
			continue
		}
		if err := session.Begin(); err != nil {
			return err
		}
		isWritten := session.ProduceSync(background, invoices(orders)...).FirstErr() == nil
		if _, err := session.End(background, kgo.TransactionEndTry(isWritten || !isRight)); err != nil {
			return err
		}
	}
	return nil
}

func main() {
	running, stop := signal.NotifyContext(background, syscall.SIGTERM)
	defer stop()
	service := map[string]func(context.Context) error{
		"commits_at_shutdown_without_its_output":    commitsAtShutdownWithoutItsOutput,
		"handles_one_key_in_parallel":               handlesOneKeyInParallel,
		"commits_a_transaction_after_a_failed_send": commitsATransactionAfterAFailedSend,
	}[os.Args[1]]
	// A new client begins at the committed offsets.
	for running.Err() == nil {
		if err := service(running); err != nil {
			log.Print("starting over: ", err)
		}
	}
}
