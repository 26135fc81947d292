"""Produces through librdkafka's OIDC client for longer than several tokens last."""

import os
import time

from confluent_kafka import Producer

errors = []
producer = Producer(
    {
        "bootstrap.servers": os.environ["STRANDLINE_TEST_BROKER"],
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.method": "oidc",
        "sasl.oauthbearer.client.id": "rdkafka",
        "sasl.oauthbearer.client.secret": "unused",
        "sasl.oauthbearer.token.endpoint.url": os.environ["TOKEN_URL"],
        "error_cb": errors.append,
    }
)
for _ in range(int(os.environ["RECORDS"])):
    producer.produce("rdkafka", b"value", on_delivery=lambda err, _: err and errors.append(err))
    producer.poll(0)
    time.sleep(0.1)
assert producer.flush(30) == 0 and not errors, errors
