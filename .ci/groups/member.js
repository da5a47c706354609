// One kafkajs consumer of a group, which prints what member.py prints: member.js ADDRESS NAME SESSION_MS
const fs = require('fs')
const { Kafka, logLevel } = require('kafkajs')

const [address, name, sessionMs] = process.argv.slice(2)
const say = (...words) => fs.writeSync(1, words.join(' ') + '\n')
const logCreator = () => ({ log }) => console.error(JSON.stringify(log))

async function main() {
  const kafka = new Kafka({ brokers: [address], logLevel: logLevel.WARN, logCreator })
  // kafkajs sends heartbeats only between fetches, so a fetch may not wait longer than a heartbeat.
  const consumer = kafka.consumer({
    groupId: name,
    sessionTimeout: Number(sessionMs),
    heartbeatInterval: 500,
    maxWaitTimeInMs: 250,
  })
  consumer.on(consumer.events.REBALANCING, () => say('owns'))
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => say('owns', ...(payload.memberAssignment[name] || [])))
  process.on('SIGTERM', () => consumer.disconnect().then(() => process.exit(0)))
  await consumer.connect()
  await consumer.subscribe({ topic: name, fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ partition, message }) => say('record', partition, message.offset, message.value),
  })
}

main()
