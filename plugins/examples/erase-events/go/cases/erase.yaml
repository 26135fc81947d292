name: only one customer's events are erased
settings: {customers: ["42"]}
partition: {uncompacted: true}
records:
  - {key: order-1, value: '{"customer": "42", "event": "placed"}'}
  - {key: order-2, value: '{"customer": "421", "event": "placed"}'}
  - {key: order-2, value: '{"customer": "421", "event": "paid"}'}
  - {value: '{"customer": "42", "event": "login"}'}
  - {value: not JSON}
  - {key: order-1, value: null}
  - {value: '{"customer": 42}'}
  - {value: '{"customer": "7", "Customer": "42"}'}
expect: {drop: [0, 3, 6]}
