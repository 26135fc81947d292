"""Copies "source" to "copy" exactly once, and exits after a fatal error. The argument names the brokers."""

import faulthandler
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

BROKERS = {"bootstrap.servers": sys.argv[1]}
OPEN_SECONDS = 2  # lets a fault begin between a transaction's records and its commit


def retry(call, *args):
    while True:
        try:
            return call(*args)
        except KafkaException as e:
            if not e.args[0].retriable():
                raise


def send_offsets(producer, offsets, group):
    """Exits if the call hangs, as it does regardless of its timeout once the group's coordinator has been missing
    from a Metadata response: https://github.com/confluentinc/librdkafka/issues/5511."""
    faulthandler.dump_traceback_later(30, exit=True)
    try:
        retry(producer.send_offsets_to_transaction, offsets, group)
    finally:
        faulthandler.cancel_dump_traceback_later()


def commit(producer, consumer, messages):
    """Reports whether the messages were committed. If librdkafka asks for an abort, they were not."""
    producer.begin_transaction()
    try:
        for m in messages:
            producer.produce("copy", m.value())
        producer.flush()
        time.sleep(OPEN_SECONDS)
        ends = {m.partition(): m.offset() + 1 for m in messages}
        offsets = [TopicPartition("source", partition, end) for partition, end in ends.items()]
        send_offsets(producer, offsets, consumer.consumer_group_metadata())
        retry(producer.commit_transaction)
        return True
    except KafkaException as e:
        if not e.args[0].txn_requires_abort():
            raise
        print("aborting:", e, flush=True)
        retry(producer.abort_transaction)
        return False


def main():
    producer = Producer({**BROKERS, "transactional.id": "copy"})
    retry(producer.init_transactions)
    consumer = Consumer({**BROKERS, "group.id": "copy", "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.assign([TopicPartition("source", partition) for partition in range(2)])
    while True:
        messages = [m for m in consumer.consume(1000, timeout=0.2) if not m.error()]
        # Sending the same messages again, rather than rewinding to the group's offsets, exposes a false abort.
        while messages and not commit(producer, consumer, messages):
            pass


if __name__ == "__main__":
    main()
