// kafkajs commits, aborts and is fenced, against the broker in STRANDLINE_TEST_BROKER.
const assert = require('node:assert')
const { Kafka, logLevel } = require('kafkajs')

const outputs = ['classic', 'object-first']
const kafka = new Kafka({ brokers: [process.env.STRANDLINE_TEST_BROKER], logLevel: logLevel.NOTHING })

async function connect () {
  const producer = kafka.producer({ transactionalId: 'copy', idempotent: true, maxInFlightRequests: 1 })
  await producer.connect()
  return producer
}

// write leaves a transaction open that has a record in each output and an offset.
async function write (producer, value, offset) {
  const transaction = await producer.transaction()
  await transaction.sendBatch({ topicMessages: outputs.map(topic => ({ topic, messages: [{ value }] })) })
  await transaction.sendOffsets({ consumerGroupId: 'copy', topics: [{ topic: 'source', partitions: [{ partition: 0, offset }] }] })
  return transaction
}

async function readUntil (topic, last) {
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 50 })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  const values = []
  await new Promise((resolve, reject) => consumer.run({
    eachMessage: async ({ message }) => {
      values.push(message.value.toString())
      if (values.at(-1) === last) resolve()
    }
  }).catch(reject))
  await consumer.disconnect()
  return values
}

async function main () {
  const admin = kafka.admin()
  const committed = async () => (await admin.fetchOffsets({ groupId: 'copy', topics: ['source'] }))[0].partitions[0].offset
  const first = await connect()
  await (await write(first, 'first', '1')).commit()
  await (await write(first, 'aborted', '2')).abort()
  const zombie = await write(first, 'zombie', '3')
  const second = await connect()
  const last = await write(second, 'last', '4')
  await assert.rejects(zombie.commit(), { type: 'INVALID_PRODUCER_EPOCH' })
  assert.strictEqual(await committed(), '1')
  await last.commit()
  assert.strictEqual(await committed(), '4')
  for (const values of await Promise.all(outputs.map(topic => readUntil(topic, 'last')))) {
    assert.deepStrictEqual(values, ['first', 'last'])
  }
  await Promise.all([first, second, admin].map(c => c.disconnect()))
  console.log('ok: 2 commits')
}

main().catch(err => { console.error(err); process.exit(1) })
