// The Go clients. The first argument names one, and logins.py describes the others.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"time"
)

type trip struct {
	addr, mechanism, user, secret string
	tls                           *tls.Config
	topic, group                  string
	value                         []byte
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func (it trip) token() string {
	token, err := os.ReadFile(it.secret)
	must(err)
	return string(token)
}

func trust(ca string) *tls.Config {
	if ca == "" {
		return nil
	}
	pem, err := os.ReadFile(ca)
	must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: roots}
}

func main() {
	clients := map[string]func(context.Context, trip) []byte{"franz-go": franzGo, "sarama": saramaTrip, "kafka-go": kafkaGo}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	args := os.Args[2:]
	it := trip{"127.0.0.1:" + args[0], args[1], args[2], args[3], trust(args[4]), args[5], args[6], []byte(args[7])}
	if it.mechanism == "certificate" {
		pair, err := tls.LoadX509KeyPair(it.secret, it.secret)
		must(err)
		it.tls.Certificates = []tls.Certificate{pair}
	}
	fmt.Printf("%s\n", clients[os.Args[1]](ctx, it))
}
