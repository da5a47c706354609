// Confluent's serializers for Go, or franz-go's pkg/sr, as exchange.py describes. The first argument chooses.
package main

import (
	"encoding/hex"
	"encoding/json"
	"io"
	"log"
	"os"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type Address struct {
	City string `json:"city" avro:"city"`
}

type Order struct {
	ID      int32   `json:"id" avro:"id"`
	Client  string  `json:"client" avro:"client"`
	Address Address `json:"address" avro:"address"`
}

type Job struct {
	Format, Topic, Reference, Read string
	Write                          *Order
}

var url, folder, descriptors = os.Args[2], os.Args[3], os.Args[4]

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func (job Job) text(name string) string {
	suffix := map[string]string{"avro": "avsc", "json": "json", "protobuf": "proto"}[job.Format]
	return string(must(os.ReadFile(folder + "/" + name + "." + suffix)))
}

// asMessage converts an order to Protobuf.
func asMessage(order *Order) proto.Message {
	var set descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(must(os.ReadFile(descriptors)), &set))
	found := must(must(protodesc.NewFiles(&set)).FindDescriptorByName("shop.Order"))
	message := dynamicpb.NewMessage(found.(protoreflect.MessageDescriptor))
	check(protojson.Unmarshal(must(json.Marshal(order)), message))
	return message
}

func ofMessage(message proto.Message) (order Order) {
	check(json.Unmarshal(must(protojson.Marshal(message)), &order))
	return order
}

func main() {
	write, read := confluentWrite, confluentRead
	if os.Args[1] == "franz" {
		write, read = franzWrite, franzRead
	}
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var job Job
		err := in.Decode(&job)
		if err == io.EOF {
			return
		}
		check(err)
		if job.Write != nil {
			check(out.Encode(hex.EncodeToString(write(job))))
		} else {
			check(out.Encode(read(job, must(hex.DecodeString(job.Read)))))
		}
	}
}
