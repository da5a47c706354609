package main

import (
	"context"
	"encoding/json"
	"log"
	"slices"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
)

var header sr.ConfluentHeader

// orderIndex is the position of Order in order.proto.
var orderIndex = []int{1}

// avroSchema fetches a schema and those that it refers to.
func avroSchema(client *sr.Client, id int) avro.Schema {
	schema, known := must(client.SchemaByID(context.Background(), id)), &avro.SchemaCache{}
	for _, it := range schema.References {
		referenced := must(client.SchemaByVersion(context.Background(), it.Subject, it.Version))
		must(avro.ParseWithCache(referenced.Schema.Schema, "", known))
	}
	return must(avro.ParseWithCache(schema.Schema, "", known))
}

func franzWrite(job Job) []byte {
	client := must(sr.NewClient(sr.URLs(url)))
	kind := map[string]sr.SchemaType{"avro": sr.TypeAvro, "json": sr.TypeJSON, "protobuf": sr.TypeProtobuf}[job.Format]
	reference := sr.SchemaReference{Name: job.Reference, Subject: "address-" + job.Format}
	if kind == sr.TypeProtobuf {
		reference = sr.SchemaReference{Name: "address.proto", Subject: "address.proto"}
	}
	address := sr.Schema{Type: kind, Schema: job.text("address")}
	reference.Version = must(client.CreateSchema(context.Background(), reference.Subject, address)).Version
	order := sr.Schema{Type: kind, Schema: job.text("order"), References: []sr.SchemaReference{reference}}
	id := must(client.CreateSchema(context.Background(), job.Topic+"-value", order)).ID
	switch kind {
	case sr.TypeAvro:
		return append(must(header.AppendEncode(nil, id, nil)), must(avro.Marshal(avroSchema(client, id), job.Write))...)
	case sr.TypeJSON:
		return append(must(header.AppendEncode(nil, id, nil)), must(json.Marshal(job.Write))...)
	}
	return append(must(header.AppendEncode(nil, id, orderIndex)), must(proto.Marshal(asMessage(job.Write)))...)
}

func franzRead(_ Job, value []byte) (order Order) {
	client := must(sr.NewClient(sr.URLs(url)))
	id, rest, err := header.DecodeID(value)
	check(err)
	switch must(client.SchemaByID(context.Background(), id)).Type {
	case sr.TypeAvro:
		check(avro.Unmarshal(avroSchema(client, id), rest, &order))
	case sr.TypeJSON:
		check(json.Unmarshal(rest, &order))
	default:
		index, rest, err := header.DecodeIndex(rest, 8)
		if err != nil || !slices.Equal(index, orderIndex) {
			log.Panic("the record is of the message ", index, err)
		}
		message := asMessage(&order)
		check(proto.Unmarshal(rest, message))
		order = ofMessage(message)
	}
	return order
}
