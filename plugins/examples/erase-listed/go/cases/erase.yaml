name: listed keys are erased with their history
dataset: [customer-1, customer-3]
records:
  - {key: customer-1, times: 2}
  - {key: customer-10}
  - {key: customer-3}
expect: {drop: [0..1, 3]}
