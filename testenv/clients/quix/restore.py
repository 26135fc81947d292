"""Reads a changelog until librdkafka's position is its end, and prints the state. Arguments: the broker and the topic."""

import sys

from confluent_kafka import Consumer, TopicPartition

consumer = Consumer({"bootstrap.servers": sys.argv[1], "group.id": "restore", "enable.auto.commit": False, "check.crcs": True})
partition = TopicPartition(sys.argv[2], 0)
start, end = consumer.get_watermark_offsets(partition)
consumer.assign([TopicPartition(sys.argv[2], 0, start)])
state = {}
while consumer.position([partition])[0].offset != end:
    message = consumer.poll(0.1)
    if message is not None:
        assert not message.error(), message.error()
        state[message.key()] = message.offset(), message.value()
print(sorted(state.items()), end)
consumer.close()
