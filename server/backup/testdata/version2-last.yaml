cluster_id: d515b398d6e792ffd872d032751bad70516eb9231a0a6de01972669dff4ac83b
nodes:
  - {host: localhost, port: 25300, peer_port: 25400, key: MCowBQYDK2VwAyEAsuZ4nIpJ8Z2YAG4vf1ShLg3Mdy/DFjSHBtsZGJnjWCs=}
  - {host: localhost, port: 25301, peer_port: 25401, key: MCowBQYDK2VwAyEAbxPfuOeOJv+TVNMNQ5qXl6l0aJBl1qwQUPLPbHJmDfo=}
  - {host: localhost, port: 25302, peer_port: 25402, key: MCowBQYDK2VwAyEA98T1PDAS+Tq+dPpP/J8TnPbZmluA1ldjoaQ1MIdM4h8=}
  - {host: localhost, port: 25303, peer_port: 25403, key: MCowBQYDK2VwAyEAYRKeKh259X2zqt4zlcKn7X/o+z3krcZg+fUJuIYBUQE=}
admins:
  - MCowBQYDK2VwAyEA5Fx3cUDi9FExCA1T2hZ5zPTT1pPSUQeD0ZwpbAszWlM=
state_machine: kv
client_auth: signature
rules_version: 1
ckpt_interval: 4
max_clients: 20000
