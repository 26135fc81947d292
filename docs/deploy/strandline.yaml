# The configuration for strandline.service. docs/reference/configuration.md lists all settings.
data_dir: /var/lib/strandline/data

# A directory on the same disk does not survive the loss of that disk. Before the first start in
# production, change this to s3://BUCKET/PREFIX?region=REGION.
bucket: dir:/var/lib/strandline/bucket

# Set up TLS and SASL before you listen on other addresses: see docs/operate/security.md.
kafka:
  listen: 127.0.0.1:9092
admin:
  listen: 127.0.0.1:8092
  token_file: /etc/strandline/tokens
