// Copies "source" to "copy" exactly once, and exits after any error that kafkajs gives up on.
// The argument names the brokers.
const { setTimeout: sleep } = require('node:timers/promises')
const { Kafka, logLevel } = require('kafkajs')

const openMs = 2000 // lets a fault begin between a transaction's records and its commit
const kafka = new Kafka({ brokers: process.argv[2].split(','), logLevel: logLevel.WARN })

function fail (err) {
  console.error(err)
  process.exit(1)
}

async function copy (producer, { topic, partition, messages }) {
  const transaction = await producer.transaction()
  await transaction.send({ topic: 'copy', messages: messages.map(({ value }) => ({ value })) })
  await sleep(openMs)
  const offset = String(Number(messages.at(-1).offset) + 1)
  await transaction.sendOffsets({ consumerGroupId: 'copy', topics: [{ topic, partitions: [{ partition, offset }] }] })
  await transaction.commit()
}

async function main () {
  const producer = kafka.producer({ transactionalId: 'copy', idempotent: true, maxInFlightRequests: 1 })
  await producer.connect() // ends the predecessor's transaction before the consumer reads the group's offsets
  const consumer = kafka.consumer({ groupId: 'copy', maxWaitTimeInMs: 200 })
  consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || fail(payload.error))
  await consumer.connect()
  await consumer.subscribe({ topic: 'source', fromBeginning: true })
  await consumer.run({ autoCommit: false, eachBatch: ({ batch }) => copy(producer, batch).catch(fail) })
}

main().catch(fail)
