# A key-value store without keys (docs/reference/requests.md). It authenticates nobody, and forgets its data when it
# stops.
nodes:
    - {host: localhost, port: 30000}
    - {host: localhost, port: 30001}
    - {host: localhost, port: 30002}
    - {host: localhost, port: 30003}
state_machine: kv
durability: memory
rules_version: 10
