"""The Python clients. The first argument names one, and logins.py describes the others."""
import asyncio
import ssl
import sys
from typing import Any

client, port, mechanism, user, password, ca, topic, group, value = sys.argv[1:]
address = f"127.0.0.1:{port}"
protocol = "SASL_SSL" if ca else "SASL_PLAINTEXT"
MEMBER: dict[str, Any] = {"group_id": group, "auto_offset_reset": "earliest", "enable_auto_commit": False}


def options() -> dict[str, Any]:
    """The connection options that kafka-python and aiokafka share."""
    context = ssl.create_default_context(cafile=ca) if ca else None
    return {"bootstrap_servers": address, "security_protocol": protocol, "ssl_context": context,
            "sasl_mechanism": mechanism, "sasl_plain_username": user, "sasl_plain_password": password}


def confluent() -> Any:
    from confluent_kafka import Consumer, Producer

    config: dict[str, Any] = {"bootstrap.servers": address, "security.protocol": protocol, "sasl.mechanism": mechanism,
                              "sasl.username": user, "sasl.password": password}
    if ca:
        config["ssl.ca.location"] = ca
    producer = Producer({**config, "enable.idempotence": True})
    producer.produce(topic, value.encode())
    assert producer.flush(60) == 0
    consumer = Consumer({**config, **{key.replace("_", "."): it for key, it in MEMBER.items()}})
    consumer.subscribe([topic])
    record = consumer.poll(60)
    assert record is not None and not record.error(), record and record.error()
    consumer.commit(asynchronous=False)
    consumer.close()
    return record.value()


def kafka_python() -> Any:
    from kafka import KafkaConsumer, KafkaProducer

    producer = KafkaProducer(**options())
    producer.send(topic, value.encode()).get(60)
    producer.close()
    consumer = KafkaConsumer(topic, **options(), **MEMBER)
    record = next(consumer)
    consumer.commit()
    consumer.close()
    return record.value


async def aiokafka() -> Any:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

    async with AIOKafkaProducer(**options(), enable_idempotence=True) as producer:
        await producer.send_and_wait(topic, value.encode())
    async with AIOKafkaConsumer(topic, **options(), **MEMBER) as consumer:
        record = await consumer.getone()
        await consumer.commit()
    return record.value


CLIENTS = {"confluent-kafka": confluent, "kafka-python": kafka_python, "aiokafka": lambda: asyncio.run(aiokafka())}
print(CLIENTS[client]().decode())
