// kafkajs. shells.py describes the arguments and the commands.
const readline = require('readline');
const { Kafka, logLevel } = require('kafkajs');

const [brokers, transactionalId] = process.argv.slice(2);
const kafka = new Kafka({ brokers: brokers.split(','), connectionTimeout: 30000, logLevel: logLevel.NOTHING });
let producer, transaction;

const commands = {
  // kafkajs asks for its producer id only with its first transaction.
  async init() {
    producer = kafka.producer({ transactionalId, maxInFlightRequests: 1, idempotent: true });
    await producer.connect();
    transaction = await producer.transaction();
  },
  async begin() {
    if (!transaction.isActive()) transaction = await producer.transaction();
  },
  async send(topic, partition, value) {
    await transaction.send({ topic, messages: [{ partition: Number(partition), value }] });
  },
  commit: () => transaction.commit(),
  abort: () => transaction.abort(),
  async offset(consumerGroupId, topic, offset) {
    await commands.begin();
    await transaction.sendOffsets({ consumerGroupId, topics: [{ topic, partitions: [{ partition: 0, offset }] }] });
    await transaction.commit();
  },
  async read(topic, last) {
    const consumer = kafka.consumer({ groupId: 'kafkajs-reader', maxWaitTimeInMs: 100, readUncommitted: false });
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    const values = [];
    await new Promise((resolve, reject) => {
      const eachMessage = async ({ partition, message }) => {
        if (partition === 0) values.push(message.value.toString());
        if (values.includes(last)) resolve();
      };
      consumer.run({ autoCommit: false, eachMessage }).catch(reject);
    });
    return values.join(' ');
  },
};

(async () => {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [command, ...words] = line.split(' ');
    try {
      console.log('ok', (await commands[command](...words)) ?? '');
    } catch (error) {
      console.log('error', error.type ?? '', error.message);
    }
  }
})();
