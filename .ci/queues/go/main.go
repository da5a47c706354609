// Workers on franz-go. workers.py describes the arguments, the jobs and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func outcome(record *kgo.Record) kgo.AckStatus {
	switch job := string(record.Value); {
	case job == "reject":
		return kgo.AckReject
	case job == "poison", job == "release" && record.DeliveryCount() == 1:
		return kgo.AckRelease
	}
	return kgo.AckAccept
}

// results collects whether all acknowledgements of each partition have succeeded.
type results struct {
	sync.Mutex
	succeeded map[int32]bool
}

func (r *results) add(_ *kgo.Client, all kgo.ShareAckResults) {
	r.Lock()
	defer r.Unlock()
	for _, it := range all {
		before, isKnown := r.succeeded[it.Partition]
		r.succeeded[it.Partition] = it.Err == nil && (before || !isKnown)
	}
}

func (r *results) take() map[int32]bool {
	r.Lock()
	defer r.Unlock()
	taken := r.succeeded
	r.succeeded = map[int32]bool{}
	return taken
}

func work(addresses, group, topic string) {
	told := &results{succeeded: map[int32]bool{}}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(addresses, ",")...), kgo.ShareGroup(group), kgo.ConsumeTopics(topic),
		kgo.ShareMaxRecords(5), kgo.ShareMaxRecordsStrict(), kgo.ShareAckCallback(told.add),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.DialTimeout(2*time.Second), kgo.MetadataMinAge(time.Second),
	)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, partition int32, err error) { log.Println(partition, err) })
		records := fetches.Records()
		for _, record := range records {
			fmt.Println("got", record.Partition, record.Offset, record.DeliveryCount())
			record.Ack(outcome(record))
		}
		if err := client.FlushAcks(context.Background()); err != nil {
			log.Fatal(err)
		}
		succeeded := told.take()
		for _, record := range records {
			if succeeded[record.Partition] && outcome(record) == kgo.AckAccept {
				fmt.Println("confirmed", record.Partition, record.Offset, record.DeliveryCount())
			}
		}
	}
}

func main() {
	count, err := strconv.Atoi(os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	for range count {
		go work(os.Args[1], os.Args[2], os.Args[3])
	}
	select {}
}
