"""A pytest plugin that makes the consumers of kafka-python's tests refresh their metadata every second.

A consumer that subscribes while its first Metadata request is in flight takes that response, which has no topics, for
the refresh that it has asked for. With any broker, it then reads nothing until the next one, five minutes by default.
"""

from kafka import KafkaConsumer

KafkaConsumer.DEFAULT_CONFIG["metadata_max_age_ms"] = 1000
