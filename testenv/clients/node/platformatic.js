// @platformatic/kafka from the first topic to the last offset, against the broker
// in STRANDLINE_TEST_BROKER. It speaks a few recent versions of each request only,
// which older clients never use.
const assert = require('node:assert')
const { Admin, Consumer, ListOffsetTimestamps, Producer, stringDeserializers, stringSerializers } = require('@platformatic/kafka')

const topic = 'platformatic'
const groupId = 'platformatic'
const each = 500
const base = { clientId: 'platformatic', bootstrapBrokers: [process.env.STRANDLINE_TEST_BROKER] }

async function produce () {
  const producer = new Producer({ ...base, serializers: stringSerializers, idempotent: true })
  const want = new Set()
  for (const compression of ['none', 'gzip', 'snappy', 'lz4', 'zstd']) {
    const messages = Array.from({ length: each }, (_, i) => ({ topic, key: `${i}`, value: `${compression} ${i}`, headers: { codec: compression } }))
    messages.forEach(m => want.add(m.value))
    await producer.send({ messages, compression, acks: -1 })
  }
  await producer.close()
  return want
}

async function consume (want, groupId, groupProtocol) {
  const consumer = new Consumer({ ...base, groupId, groupProtocol, deserializers: stringDeserializers, maxWaitTime: 100 })
  const stream = await consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest', autocommit: false })
  const seen = new Set()
  for await (const message of stream) {
    assert(want.has(message.value), message.value)
    assert.strictEqual(message.headers.get('codec'), message.value.split(' ')[0])
    seen.add(message.value)
    await message.commit()
    if (seen.size === want.size) break
  }
  await consumer.close(true)
}

async function administer (admin, records) {
  const partitions = [0, 1, 2].map(partitionIndex => ({ partitionIndex, timestamp: ListOffsetTimestamps.LATEST }))
  const [ends] = await admin.listOffsets({ topics: [{ name: topic, partitions }] })
  assert.strictEqual(ends.partitions.reduce((n, p) => n + Number(p.offset), 0), records)
  const [group] = await admin.listConsumerGroupOffsets({ groups: [groupId] })
  assert.strictEqual(group.topics[0].partitions.reduce((n, p) => n + Number(p.committedOffset), 0), records)
  assert.strictEqual((await admin.describeGroups({ groups: [groupId] })).get(groupId).state, 'Empty')
  const dirs = await admin.describeLogDirs({ topics: [{ name: topic, partitions: [0, 1, 2] }] })
  assert.strictEqual(dirs[0].results[0].topics[0].partitions.length, 3)
  await admin.deleteRecords({ topics: [{ name: topic, partitions: [{ partition: 0, offset: -1n }] }] })
  await admin.deleteGroups({ groups: [groupId] })
  await admin.deleteTopics({ topics: [topic] })
  assert(!(await admin.listTopics()).includes(topic))
}

async function main () {
  const admin = new Admin(base)
  const [created] = await admin.createTopics({ topics: [topic], partitions: 3, replicas: 1 })
  assert.strictEqual(created.partitions, 3)
  const want = await produce()
  await consume(want, 'platformatic-consumer', 'consumer')
  await consume(want, groupId, 'classic')
  await administer(admin, want.size)
  await admin.close()
  console.log(`ok: ${want.size} records`)
}

main().catch(err => { console.error(err); process.exit(1) })
