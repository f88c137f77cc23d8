cluster_id:
nodes:
  - {host: localhost, port: 30000, key: MCowBQYDK2VwAyEAiojj3XQJ8ZX9UtstPLpdcspnCb8dlBIb83SIAbQPb1w=}
