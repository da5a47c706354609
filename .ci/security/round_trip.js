// kafkajs. logins.py describes the arguments.
const fs = require('fs');
const { Kafka, logLevel } = require('kafkajs');

const [port, mechanism, username, secret, ca, topic, groupId, value] = process.argv.slice(2);
const hasCertificate = mechanism === 'certificate';
const identity = hasCertificate ? { cert: fs.readFileSync(secret), key: fs.readFileSync(secret) } : {};
const oauthBearerProvider = async () => ({ value: fs.readFileSync(secret, 'utf8') });
const sasl = { mechanism: mechanism.toLowerCase(), username, password: secret, oauthBearerProvider };
const kafka = new Kafka({
  brokers: [`127.0.0.1:${port}`],
  ssl: ca ? { ca: fs.readFileSync(ca), ...identity } : false,
  sasl: hasCertificate ? undefined : sasl,
  connectionTimeout: 30000,
  logLevel: logLevel.NOTHING,
});

async function main() {
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages: [{ value }] });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  const record = await new Promise((resolve, reject) => {
    consumer.run({ autoCommit: false, eachMessage: async ({ message }) => resolve(message) }).catch(reject);
  });
  await consumer.commitOffsets([{ topic, partition: 0, offset: String(Number(record.offset) + 1) }]);
  await consumer.disconnect();
  console.log(record.value.toString());
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
