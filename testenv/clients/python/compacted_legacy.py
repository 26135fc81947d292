"""kafka-python 2.0 reads the log of compacted_test.go, waits at its empty tail and continues."""

import os

from kafka_python_legacy import kafka

BROKER = os.environ["STRANDLINE_TEST_BROKER"]

consumer = kafka.KafkaConsumer("compacted", bootstrap_servers=BROKER, auto_offset_reset="earliest", max_partition_fetch_bytes=1)
assert [next(consumer).offset for _ in range(2)] == [0, 3]
assert not consumer.poll(timeout_ms=2000)
kafka.KafkaProducer(bootstrap_servers=BROKER).send("compacted", key=b"d", value=b"1").get(timeout=30)
assert next(consumer).offset == 6
print("ok: 3 records")
