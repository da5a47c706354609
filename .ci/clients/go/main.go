// The two Go clients, segmentio/kafka-go and IBM/sarama. go_clients.py runs this program and judges what it prints.
//
//	CLIENT produce ADDR TOPIC CODEC        send each "PARTITION KEY VALUE" of standard input
//	CLIENT consume ADDR TOPIC GROUP COUNT  read so many records in the group, commit them and leave
//	kafka-go read ADDR TOPIC COUNT         read so many records of partition 0 with a default Reader
//	kafka-go commit ADDR TOPIC GROUP AT    commit this offset of partition 0, as an operator's tool does
//
// Each record that is acknowledged or read is printed as "PARTITION OFFSET KEY VALUE".
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"
)

type record struct {
	partition  int
	key, value string
}

// What a command works on.
type target struct {
	addr, topic string
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func number(text string) int {
	value, err := strconv.Atoi(text)
	must(err)
	return value
}

func show(partition int, offset int64, key, value []byte) {
	fmt.Printf("%d %d %s %s\n", partition, offset, key, value)
}

func input() (records []record) {
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		records = append(records, record{number(words[0]), words[1], words[2]})
	}
	must(lines.Err())
	return records
}

func main() {
	if len(os.Args) < 6 {
		log.Fatal("usage: see main.go")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	at, rest := target{os.Args[3], os.Args[4]}, os.Args[5:]
	switch os.Args[1] + " " + os.Args[2] {
	case "kafka-go produce":
		kafkaGoProduce(ctx, at, rest[0], input())
	case "kafka-go consume":
		kafkaGoRead(ctx, at, rest[0], number(rest[1]))
	case "kafka-go read":
		kafkaGoRead(ctx, at, "", number(rest[0]))
	case "kafka-go commit":
		kafkaGoCommit(ctx, at, rest[0], number(rest[1]))
	case "sarama produce":
		saramaProduce(at, rest[0], input())
	case "sarama consume":
		saramaConsume(ctx, at, rest[0], number(rest[1]))
	default:
		log.Fatal("usage: see main.go")
	}
}
