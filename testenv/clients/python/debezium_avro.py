"""Writes a shop's change events in the shapes of Debezium's Avro topics.

Usage: debezium_avro.py BROKER REGISTRY_URL
"""

import json
import sys
from decimal import Decimal

from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

NUMERIC = {
    "type": "bytes",
    "logicalType": "decimal",
    "precision": 10,
    "scale": 0,
    "connect.name": "org.apache.kafka.connect.data.Decimal",
    "connect.parameters": {"scale": "0", "connect.decimal.precision": "10"},
}

producer = Producer({"bootstrap.servers": sys.argv[1]})
registry = SchemaRegistryClient({"url": sys.argv[2]})


def record(name, **types):
    fields = [{"name": field, "type": kind} for field, kind in types.items()]
    for field in fields:
        if isinstance(field["type"], list):
            field["default"] = None
    return {"type": "record", "name": name, "fields": fields, "connect.name": name}


def check_delivery(error, _message):
    if error:
        raise RuntimeError(error)


class Table:
    def __init__(self, name, **columns):
        self.name, self.topic = name, f"shop.public.{name}"
        row = record(f"{self.topic}.Value", **columns, note=["null", "string"])
        envelope = record(
            f"{self.topic}.Envelope",
            before=["null", row],
            after=["null", row["name"]],
            source=record("io.debezium.connector.postgresql.Source", table="string", txId=["null", "long"]),
            op="string",
        )
        self.keys = AvroSerializer(registry, json.dumps(record(f"{self.topic}.Key", id=columns["id"])))
        self.values = AvroSerializer(registry, json.dumps(envelope))

    def send(self, row, event):
        if event:
            event["source"] = {"table": self.name, "txId": 42}  # a customer's number by chance
        key = self.keys({"id": row["id"]}, SerializationContext(self.topic, MessageField.KEY))
        value = self.values(event, SerializationContext(self.topic, MessageField.VALUE))
        producer.produce(self.topic, value, key, on_delivery=check_delivery)

    def insert(self, **row):
        self.send(row, {"op": "c", "after": row})
        return row

    def delete(self, row):
        self.send(row, {"op": "d", "before": row})
        self.send(row, None)


customers = Table("customers", id=NUMERIC)
customers.insert(id=Decimal(42), note="private-ana")
customers.delete(customers.insert(id=Decimal(43), note="private-bo"))
customers.insert(id=Decimal(13362), note="public-cy")  # its bytes spell "42"

Table("products", id="int").insert(id=42, note="public-lamp")

orders = Table("orders", id="int", customer_id=["null", NUMERIC], product_id="int")
orders.insert(id=1, customer_id=Decimal(42), product_id=42, note="private-a")
orders.delete(orders.insert(id=2, customer_id=Decimal(43), product_id=42, note="private-b"))
orders.delete(orders.insert(id=42, customer_id=Decimal(13362), product_id=42, note="public-c"))

if producer.flush(60):
    sys.exit("some records were not delivered")
