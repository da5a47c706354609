"""The Python clients. The first argument names one, and logins.py describes the others."""
import asyncio
import ssl
import sys
import time
from pathlib import Path
from typing import Any

client, port, mechanism, user, secret, ca, topic, group, value = sys.argv[1:]
address = f"127.0.0.1:{port}"
protocol = "SSL" if mechanism == "certificate" else "SASL_SSL" if ca else "SASL_PLAINTEXT"
MEMBER: dict[str, Any] = {"group_id": group, "auto_offset_reset": "earliest", "enable_auto_commit": False}


def options(tokens: object) -> dict[str, Any]:
    """The connection options that kafka-python and aiokafka share."""
    context = ssl.create_default_context(cafile=ca) if ca else None
    common = {"bootstrap_servers": address, "security_protocol": protocol, "ssl_context": context}
    if context and mechanism == "certificate":
        context.load_cert_chain(secret)
        return common
    if mechanism == "OAUTHBEARER":
        return {**common, "sasl_mechanism": mechanism, "sasl_oauth_token_provider": tokens}
    return {**common, "sasl_mechanism": mechanism, "sasl_plain_username": user, "sasl_plain_password": secret}


def confluent() -> Any:
    from confluent_kafka import Consumer, Producer

    config: dict[str, Any] = {"bootstrap.servers": address, "security.protocol": protocol}
    if ca:
        config["ssl.ca.location"] = ca
    if mechanism == "certificate":
        config |= {"ssl.certificate.location": secret, "ssl.key.location": secret}
    elif mechanism == "OAUTHBEARER":
        config |= {"sasl.mechanism": mechanism, "oauth_cb": lambda _: (Path(secret).read_text(), time.time() + 3600)}
    else:
        config |= {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": secret}
    producer = Producer({**config, "enable.idempotence": True})
    errors = []
    producer.produce(topic, value.encode(), on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0 and len(errors) == 1 and errors[0] is None, errors
    consumer = Consumer({**config, **{key.replace("_", "."): it for key, it in MEMBER.items()}})
    consumer.subscribe([topic])
    record = consumer.poll(60)
    assert record is not None and not record.error(), record is not None and record.error()
    consumer.commit(asynchronous=False)
    consumer.close()
    return record.value()


def kafka_python() -> Any:
    from kafka import KafkaConsumer, KafkaProducer
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class Tokens(AbstractTokenProvider):  # type: ignore[misc]
        def token(self) -> str:
            return Path(secret).read_text()

    producer = KafkaProducer(**options(Tokens()))
    producer.send(topic, value.encode()).get(60)
    producer.close()
    consumer = KafkaConsumer(topic, **options(Tokens()), **MEMBER)
    record = next(consumer)
    consumer.commit()
    consumer.close()
    return record.value


async def aiokafka() -> Any:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.abc import AbstractTokenProvider

    class Tokens(AbstractTokenProvider):  # type: ignore[misc]
        async def token(self) -> str:
            return Path(secret).read_text()

    async with AIOKafkaProducer(**options(Tokens()), enable_idempotence=True) as producer:
        await producer.send_and_wait(topic, value.encode())
    async with AIOKafkaConsumer(topic, **options(Tokens()), **MEMBER) as consumer:
        record = await consumer.getone()
        await consumer.commit()
    return record.value


CLIENTS = {"confluent-kafka": confluent, "kafka-python": kafka_python, "aiokafka": lambda: asyncio.run(aiokafka())}
print(CLIENTS[client]().decode())
