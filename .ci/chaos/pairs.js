// A KafkaJS service that copies orders to invoices, and its correct twin: pairs.js does_not_await_its_sends wrong|right
const { Kafka, Partitioners, logLevel } = require('kafkajs');

const isRight = process.argv[3] === 'right';
const kafka = new Kafka({ brokers: process.env.SEEDLOG_BOOTSTRAP.split(','), logLevel: logLevel.NOTHING });
const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
const consumer = kafka.consumer({ groupId: 'billing' });

async function eachBatch({ batch }) {
  const sent = producer.send({ topic: 'invoices', messages: batch.messages.map(({ key, value }) => ({ key, value })) });
  if (isRight) await sent;
  else sent.catch(console.error);
}

async function main() {
  await producer.connect();
  await consumer.connect();
  await consumer.subscribe({ topic: 'orders', fromBeginning: true });
  await consumer.run({ eachBatch });
}

process.on('SIGTERM', async () => {
  await consumer.disconnect();
  await producer.disconnect();
  process.exit(0);
});
main();
