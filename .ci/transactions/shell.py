"""The Python clients. The first argument names one, and shells.py describes the rest."""
import asyncio
import sys
import time
from collections.abc import Coroutine, Iterator
from functools import cached_property
from threading import Thread
from typing import Any

import aiokafka
import confluent_kafka
import kafka

NAME, BROKERS, ID = sys.argv[1:]
WAIT = 60


class Confluent:
    @cached_property
    def idempotent(self) -> confluent_kafka.Producer:
        return confluent_kafka.Producer({"bootstrap.servers": BROKERS, "enable.idempotence": True, "linger.ms": 1})

    def flood(self, topic: str, partitions: int, start: int, end: int) -> None:
        errors = []
        for number in range(start, end):
            self.idempotent.produce(topic, str(number), partition=number % partitions,
                                    on_delivery=lambda error, _: errors.append(error))
            if number % 4 == 0:
                time.sleep(0.001)
        assert self.idempotent.flush(WAIT) == 0 and not any(errors), set(errors)

    def init(self) -> None:
        self.producer = confluent_kafka.Producer({"bootstrap.servers": BROKERS, "transactional.id": ID})
        self.producer.init_transactions(WAIT)

    def begin(self) -> None:
        self.producer.begin_transaction()

    def send(self, topic: str, partition: int, value: bytes) -> None:
        errors = []
        self.producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush(WAIT)
        assert errors == [None], errors

    def send_offset(self, group: str, topic: str, offset: int) -> None:
        offsets = [confluent_kafka.TopicPartition(topic, 0, offset)]
        consumer = confluent_kafka.Consumer({"bootstrap.servers": BROKERS, "group.id": group})
        self.producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), WAIT)

    def commit(self) -> None:
        self.producer.commit_transaction(WAIT)

    def abort(self) -> None:
        self.producer.abort_transaction(WAIT)

    def values(self, topic: str) -> Iterator[bytes | None]:
        consumer = confluent_kafka.Consumer({"bootstrap.servers": BROKERS, "group.id": "unused"})
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
        while True:
            if (message := consumer.poll(1)) is not None and not message.error():
                yield message.value()


class KafkaPython:
    def init(self) -> None:
        self.producer = kafka.KafkaProducer(bootstrap_servers=BROKERS.split(","), transactional_id=ID)
        self.producer.init_transactions()

    def begin(self) -> None:
        self.producer.begin_transaction()

    def send(self, topic: str, partition: int, value: bytes) -> None:
        self.producer.send(topic, value, partition=partition).get(WAIT)

    def send_offset(self, group: str, topic: str, offset: int) -> None:
        offsets = {kafka.TopicPartition(topic, 0): kafka.OffsetAndMetadata(offset, "", -1)}
        self.producer.send_offsets_to_transaction(offsets, group)

    def commit(self) -> None:
        self.producer.commit_transaction()

    def abort(self) -> None:
        self.producer.abort_transaction()

    def values(self, topic: str) -> Iterator[bytes | None]:
        consumer = kafka.KafkaConsumer(
            bootstrap_servers=BROKERS.split(","), isolation_level="read_committed", auto_offset_reset="earliest")
        consumer.assign([kafka.TopicPartition(topic, 0)])
        return (it.value for it in consumer)


class Aiokafka:
    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        Thread(target=self.loop.run_forever, daemon=True).start()

    def run(self, call: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(call, self.loop).result(WAIT)

    def started(self, kind: Any, **settings: object) -> Any:
        async def start() -> Any:
            client = kind(bootstrap_servers=BROKERS, **settings)
            await client.start()
            return client

        return self.run(start())

    def init(self) -> None:
        self.producer = self.started(aiokafka.AIOKafkaProducer, transactional_id=ID)

    def begin(self) -> None:
        self.run(self.producer.begin_transaction())

    def send(self, topic: str, partition: int, value: bytes) -> None:
        self.run(self.producer.send_and_wait(topic, value, partition=partition))

    def send_offset(self, group: str, topic: str, offset: int) -> None:
        self.run(self.producer.send_offsets_to_transaction({aiokafka.TopicPartition(topic, 0): offset}, group))

    def commit(self) -> None:
        self.run(self.producer.commit_transaction())

    def abort(self) -> None:
        self.run(self.producer.abort_transaction())

    def values(self, topic: str) -> Iterator[bytes | None]:
        consumer = self.started(
            aiokafka.AIOKafkaConsumer, isolation_level="read_committed", auto_offset_reset="earliest")
        self.loop.call_soon_threadsafe(consumer.assign, [aiokafka.TopicPartition(topic, 0)])
        while True:
            yield self.run(consumer.getone()).value


def obey(client: Confluent | KafkaPython | Aiokafka, words: list[str]) -> list[str]:
    values: list[str] = []
    match words:
        case ["send", topic, partition, value]:
            client.send(topic, int(partition), value.encode())
        case ["offset", group, topic, offset]:
            client.begin()
            client.send_offset(group, topic, int(offset))
            client.commit()
        case ["send_offset", group, topic, offset]:
            client.send_offset(group, topic, int(offset))
        case ["flood", topic, *numbers] if isinstance(client, Confluent):
            client.flood(topic, *map(int, numbers))
        case ["read", topic, last]:
            read = client.values(topic)
            while last not in values:
                values.append((next(read) or b"").decode())
        case [command]:
            getattr(client, command)()
    return values


if __name__ == "__main__":
    kinds: dict[str, type[Confluent | KafkaPython | Aiokafka]] = {
        "confluent-kafka": Confluent, "kafka-python": KafkaPython, "aiokafka": Aiokafka}
    chosen = kinds[NAME]()
    for line in sys.stdin:
        try:
            print("ok", *obey(chosen, line.split()), flush=True)
        except Exception as error:
            print("error", repr(error), flush=True)
