"""Counts the words of "lines" into "counts" exactly once. Arguments: the broker and the state directory."""

import sys

from quixstreams import Application


def count(word, state):
    n = state.get("count", 0) + 1
    state.set("count", n)
    return f"{word}={n}"


app = Application(
    broker_address=sys.argv[1], state_dir=sys.argv[2], consumer_group="wordcount", auto_offset_reset="earliest",
    processing_guarantee="exactly-once", commit_interval=0.1, loglevel="INFO",
)
words = app.dataframe(app.topic("lines", value_deserializer="str")).apply(str.split, expand=True)
counts = words.group_by(lambda word: word, name="word").apply(count, stateful=True)
counts.to_topic(app.topic("counts", key_serializer="str", value_serializer="str"))
app.run()
