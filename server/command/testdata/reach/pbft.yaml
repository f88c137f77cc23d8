# All replicas and clients use this file. It contains no secrets.
# Before the first start, compare what "pbftd fingerprint" prints with the other organisations.
admin_quorum: 3
cluster_id: 3b8c897f38afd43c3dd78cb8dac8fa753ef6d5de421c15d716cef400e9f0bc44
organisations: "org-a=0,MCowBQYDK2VwAyEArgFE53gV46OzVE0K0DGMr7NNCrEYArC9IufTbxjNF0g= org-b=1,MCowBQYDK2VwAyEALpkzcLZ0wa/TC/VIzWMHwogHyDp6YQm8ky9Erf3SF3k= org-c=2,MCowBQYDK2VwAyEAC3GSorfNy2DcGokAdYlXWuwFGZYxcw51NDmueWw+Ces= org-d=3,MCowBQYDK2VwAyEAvnsIZ28PmKVoYnq1KgCitXYx82CHbGXHfjOVHkZ+aE8="
reply_policy: listed
rules_version: 4
state_machine: kv
nodes:
  - {host: "127.0.0.1", port: 21000, peer_port: 21100, key: MCowBQYDK2VwAyEAZsdsHGaA4YyKVRmyT4EwyOBM5BBUHOEfX9Rv/ntAOX8=}
  - {host: "127.0.0.1", port: 21001, peer_port: 21101, key: MCowBQYDK2VwAyEAYHwX4kPk5SObfXZKEPmHyvDD7ImyjorkcP8ohNCwIM0=}
  - {host: "127.0.0.1", port: 21002, peer_port: 21102, key: MCowBQYDK2VwAyEAyp+dsbOK+kmxTxexTWjE5xJ4VDv0NCG7eqVxhrX74mk=}
  - {host: "127.0.0.1", port: 21003, peer_port: 21103, key: MCowBQYDK2VwAyEAoC4fWTq9hsd0L2V8HqPBs8MR1GHOJY7EvZs4r45aD0A=}
client_auth: signature
admins:
  - MCowBQYDK2VwAyEArgFE53gV46OzVE0K0DGMr7NNCrEYArC9IufTbxjNF0g=
  - MCowBQYDK2VwAyEALpkzcLZ0wa/TC/VIzWMHwogHyDp6YQm8ky9Erf3SF3k=
  - MCowBQYDK2VwAyEAC3GSorfNy2DcGokAdYlXWuwFGZYxcw51NDmueWw+Ces=
  - MCowBQYDK2VwAyEAvnsIZ28PmKVoYnq1KgCitXYx82CHbGXHfjOVHkZ+aE8=
