"""confluent-kafka copies a topic exactly once, against the broker in STRANDLINE_TEST_BROKER."""

import os

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

BROKER = {"bootstrap.servers": os.environ["STRANDLINE_TEST_BROKER"], "linger.ms": 0}
SOURCE, OUTPUTS, RECORDS = "source", ["classic", "object-first"], 30


def consumer(group, topics):
    c = Consumer({
        "bootstrap.servers": BROKER["bootstrap.servers"], "group.id": group, "group.protocol": "consumer",
        "auto.offset.reset": "earliest", "enable.auto.commit": False, "fetch.wait.max.ms": 50,
    })
    c.subscribe(topics)
    return c


def producer():
    p = Producer({**BROKER, "transactional.id": "copy"})
    p.init_transactions()
    return p


def write(p, topics, values):
    p.begin_transaction()
    for topic in topics:
        for value in values:
            p.produce(topic, value)
    assert p.flush(30) == 0


def fence():
    """Returns a producer whose predecessor had an open transaction."""
    zombie = producer()
    write(zombie, OUTPUTS, [b"zombie"])
    successor = producer()
    try:
        zombie.commit_transaction()
    except KafkaException as e:
        assert e.args[0].code() == KafkaError._FENCED, e
        return successor
    raise AssertionError("the fenced producer committed")


def copy(p):
    """Aborts every second transaction, and resumes from the committed offset."""
    c, copied, commit = consumer("copy", [SOURCE]), 0, True
    while copied < RECORDS:
        messages = c.consume(10, timeout=1)
        if not messages:
            continue
        write(p, OUTPUTS, [m.value() for m in messages])
        p.send_offsets_to_transaction(c.position(c.assignment()), c.consumer_group_metadata())
        if commit:
            p.commit_transaction()
            copied += len(messages)
        else:
            p.abort_transaction()
            c.seek(c.committed([TopicPartition(SOURCE, 0)])[0])
        commit = not commit
    c.close()


def main():
    p, want = fence(), [str(i).encode() for i in range(RECORDS)]
    write(p, [SOURCE], want)
    p.commit_transaction()
    copy(p)
    for topic in OUTPUTS:
        c, got = consumer(topic, [topic]), []
        while len(got) < RECORDS:
            got += [m.value() for m in c.consume(RECORDS, timeout=0.2)]
        assert got == want, got
        c.close()
    print(f"ok: {RECORDS} records")


if __name__ == "__main__":
    main()
