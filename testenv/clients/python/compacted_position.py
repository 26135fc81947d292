"""The position of a librdkafka consumer reaches the end of the log of compacted_test.go, whose last record is erased."""

import os

from confluent_kafka import Consumer, TopicPartition

for isolation in ["read_uncommitted", "read_committed"]:
    for start, want in [(0, [0, 3]), (4, [])]:
        consumer = Consumer({
            "bootstrap.servers": os.environ["STRANDLINE_TEST_BROKER"], "group.id": "position", "check.crcs": True,
            "isolation.level": isolation, "fetch.wait.max.ms": 10, "enable.auto.commit": False,
        })
        consumer.assign([TopicPartition("compacted", 0, start)])
        offsets = []
        while consumer.position([TopicPartition("compacted", 0)])[0].offset != 6:
            message = consumer.poll(0.02)
            if message is not None:
                assert not message.error(), message.error()
                offsets.append(message.offset())
        assert offsets == want, offsets
        consumer.close()
print("ok: the position is 6")
