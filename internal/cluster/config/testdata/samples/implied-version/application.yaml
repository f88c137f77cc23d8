cluster_id: 1234567890123456789012345678901234567890123456789012345678901234
nodes:
  - {host: localhost, port: 30000, key: MCowBQYDK2VwAyEAiojj3XQJ8ZX9UtstPLpdcspnCb8dlBIb83SIAbQPb1w=}
state_machine: kv
app_version: 1
