cluster_id: 696cfe1e0c81a7f76e45ce04e7bc2e4f0a83d20df296965e23b37065726d6974
nodes:
  - {host: north.example, port: 30000, key: MCowBQYDK2VwAyEAiojj3XQJ8ZX9UtstPLpdcspnCb8dlBIb83SIAbQPb1w=}
  - {host: 192.0.2.1, port: 30001, peer_port: 40001, key: MCowBQYDK2VwAyEAgTl3Dqh9F19Wo1Rmw0x+zMuNipG07jeiXfYPW4/Js5Q=}
  - {removed: true}
  - {host: "2001:db8::1", port: 30003, key: MCowBQYDK2VwAyEA7UkoxijRwsbq6QM4kFmVYSlZJzpcY/k2NsFGFKyHN9E=}
  - {host: "fe80::1%eth0", port: 30004, key: MCowBQYDK2VwAyEAypOsFwUYcHHWe4PH/w7+gQjo7EUwV113JoeTM9vavnw=}
  - {host: localhost, port: 30005, key: MCowBQYDK2VwAyEAbnoc3Smwt4/ROvTFWY/v9O8qlxZuPKby5Pv8zYBQW/E=}
epoch: 3
rules_version: 9
state_machine: kv
client_window: 128
max_drift: 90
view_change_timeout: 0.5
# no vote yet: MCowBQYDK2VwAyEAbnoc3Smwt4/ROvTFWY/v9O8qlxZuPKby5Pv8zYBQW/E=
