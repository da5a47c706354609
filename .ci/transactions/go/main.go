// The Go clients. The first argument names one, and shells.py describes the rest.
package main

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"strings"
)

type client interface {
	start() error
	begin() error
	send(topic string, partition int32, value string) error
	end(commits bool) error
	commitOffset(group, topic string, offset int64) error
	read(topic, last string) ([]string, error)
}

func obey(it client, words []string) ([]string, error) {
	switch words[0] {
	case "init":
		return nil, it.start()
	case "begin":
		return nil, it.begin()
	case "commit", "abort":
		return nil, it.end(words[0] == "commit")
	case "send":
		partition, _ := strconv.Atoi(words[2])
		return nil, it.send(words[1], int32(partition), words[3])
	case "offset":
		offset, _ := strconv.ParseInt(words[3], 10, 64)
		return nil, it.commitOffset(words[1], words[2], offset)
	case "flood":
		partitions, _ := strconv.Atoi(words[2])
		from, _ := strconv.Atoi(words[3])
		to, _ := strconv.Atoi(words[4])
		return nil, it.(*franz).flood(words[1], partitions, from, to)
	case "read":
		return it.read(words[1], words[2])
	}
	return nil, fmt.Errorf("there is no command %s", words[0])
}

func main() {
	brokers, id := strings.Split(os.Args[2], ","), os.Args[3]
	clients := map[string]client{"franz-go": &franz{brokers: brokers, id: id}, "sarama": &saramaClient{brokers: brokers, id: id}}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if values, err := obey(clients[os.Args[1]], strings.Fields(input.Text())); err != nil {
			fmt.Printf("error %q\n", err)
		} else {
			fmt.Println("ok", strings.Join(values, " "))
		}
	}
}
