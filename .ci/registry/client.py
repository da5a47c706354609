"""The serializers of confluent-kafka, as exchange.py describes."""
import json
import sys
from pathlib import Path
from typing import Any

import protoc
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory

URL, FOLDER, DESCRIPTORS = sys.argv[1:]
FILE = protoc.load(descriptor_pb2.FileDescriptorSet.FromString(Path(DESCRIPTORS).read_bytes()))
Order: Any = message_factory.GetMessageClass(FILE.message_types_by_name["Order"])


def schema(client: Any, form: str, reference: str | None) -> Any:
    suffix = "avsc" if form == "avro" else form
    address, order = (Path(FOLDER, f"{it}.{suffix}").read_text() for it in ("address", "order"))
    if not reference:
        return order.replace('"shop.Address"', address).replace('{"$ref": "address.json"}', address)
    client.register_schema(f"address-{form}", Schema(address, form.upper()))
    return Schema(order, form.upper(), [SchemaReference(reference, f"address-{form}", 1)])


def answer(job: Any) -> Any:
    # A new client has no schema in its cache.
    client: Any = SchemaRegistryClient({"url": URL})
    context, form = SerializationContext(job["topic"], MessageField.VALUE), job["format"]
    serde: Any
    if "read" in job and form == "protobuf":
        serde = ProtobufDeserializer(Order, schema_registry_client=client)
        return json_format.MessageToDict(serde(bytes.fromhex(job["read"]), context))
    if "read" in job:
        serde = AvroDeserializer(client) if form == "avro" else JSONDeserializer(None, schema_registry_client=client)
        return serde(bytes.fromhex(job["read"]), context)
    if form == "protobuf":
        serde = ProtobufSerializer(Order, client)
        return serde(json_format.ParseDict(job["write"], Order()), context).hex()
    own = schema(client, form, job.get("reference"))
    serde = AvroSerializer(client, own) if form == "avro" else JSONSerializer(own, client)
    return serde(job["write"], context).hex()


for line in sys.stdin:
    print(json.dumps(answer(json.loads(line))))
