package main

import (
	"strings"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
)

func confluentWrite(job Job) []byte {
	client := must(schemaregistry.NewClient(schemaregistry.NewConfig(url)))
	config := serde.NewSerializerConfig()
	if job.Reference != "" {
		kind, subject := strings.ToUpper(job.Format), "address-"+job.Format
		must(client.Register(subject, schemaregistry.SchemaInfo{SchemaType: kind, Schema: job.text("address")}, false))
		order := schemaregistry.SchemaInfo{SchemaType: kind, Schema: job.text("order")}
		order.References = []schemaregistry.Reference{{Name: job.Reference, Subject: subject, Version: 1}}
		must(client.Register(job.Topic+"-value", order, false))
		config.AutoRegisterSchemas, config.UseLatestVersion = false, true
	}
	switch job.Format {
	case "avro":
		it := must(avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: *config}))
		return must(it.Serialize(job.Topic, job.Write))
	case "json":
		own := &jsonschema.SerializerConfig{SerializerConfig: *config, EnableValidation: true}
		return must(must(jsonschema.NewSerializer(client, serde.ValueSerde, own)).Serialize(job.Topic, job.Write))
	}
	it := must(protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig()))
	return must(it.Serialize(job.Topic, asMessage(job.Write)))
}

func confluentRead(job Job, value []byte) (order Order) {
	client := must(schemaregistry.NewClient(schemaregistry.NewConfig(url)))
	switch job.Format {
	case "avro":
		it := must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
		check(it.DeserializeInto(job.Topic, value, &order))
	case "json":
		it := must(jsonschema.NewDeserializer(client, serde.ValueSerde, jsonschema.NewDeserializerConfig()))
		check(it.DeserializeInto(job.Topic, value, &order))
	default:
		it, message := must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig())), asMessage(&order)
		check(it.DeserializeInto(job.Topic, value, message))
		order = ofMessage(message)
	}
	return order
}
