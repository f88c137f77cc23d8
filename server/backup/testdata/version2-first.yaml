# All replicas and clients have this file. It holds no secret.
cluster_id: d515b398d6e792ffd872d032751bad70516eb9231a0a6de01972669dff4ac83b
rules_version: 1
nodes:
  - {host: "localhost", port: 25300, key: MCowBQYDK2VwAyEA2wc1hBSoopfbVQn+3sp0bAuuU/ljqcnv34q6wyDhLfY=}
  - {host: "localhost", port: 25301, key: MCowBQYDK2VwAyEAUxoeW0KQLeFfdkGA5DU3YFEgZzFaNVLnt0zn0yQeCvc=}
  - {host: "localhost", port: 25302, key: MCowBQYDK2VwAyEA5wtA8gyiMvyIwS8jU2e/BvoybkDEkGUZTHWC8mCJGeI=}
  - {host: "localhost", port: 25303, key: MCowBQYDK2VwAyEAYRKeKh259X2zqt4zlcKn7X/o+z3krcZg+fUJuIYBUQE=}
client_auth: signature
admins:
  - MCowBQYDK2VwAyEAlq3C2xB/qXYTW5jjFdaEUy/8pzzshUtw12bSEms/7+4=
state_machine: kv
ckpt_interval: 4
