# may be founded until: 2027-01-11
# After that day, a replica without data only joins the running cluster. Keep these lines.
# All replicas and clients have this file. It holds no secret.
cluster_id: 39fc05147b826c41c1899d1ee74e832bcf4db7b84298dcfb94bf7065726d6974
rules_version: 8
nodes:
  - {host: "127.0.0.1", port: 24310, key: MCowBQYDK2VwAyEAC7ipD57SdJoOjbqbzP8l8edpY7b4bx17i6IwsejpYwU=}
  - {host: "127.0.0.1", port: 24311, key: MCowBQYDK2VwAyEACm7VaTeqh+gNnK31YaVx/qOUuJvQ2PL6vRtYqMIhrK4=}
  - {host: "127.0.0.1", port: 24312, key: MCowBQYDK2VwAyEA3XFcYGmNU43SKq/Ikj/aopPKgI8F8Tx6O1x2SlBWyDk=}
  - {host: "127.0.0.1", port: 24313, key: MCowBQYDK2VwAyEAEiTPeRZZseeQVK+Jt3dwj4akc74LLE1WeH0QiT8EyAM=}
reply_policy: listed
client_auth: signature
admins:
  - MCowBQYDK2VwAyEAixSMj/riPkV9E6O93HBQWNOUSohrMdFXNbM6VN8mznY=
state_machine: kv
