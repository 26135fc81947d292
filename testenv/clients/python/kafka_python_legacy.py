"""The produce and consume checks of kafka_python.py, with the version in requirements-legacy.txt."""

import sys

sys.path.insert(0, ".venv/legacy")

import six

# The copy of six inside this version does not import on Python 3.12 and later.
sys.modules["kafka.vendor.six.moves"] = six.moves

import kafka
import kafka_python

assert kafka.__version__ == "2.0.2", kafka.__version__

if __name__ == "__main__":
    want = kafka_python.produce()
    kafka_python.consume(want)
    print(f"ok: {len(want)} records")
