# replicas: 4, of which 1 may be faulty
# config_digest: 742f5ecd8148b08721048f30ccaa34ec47128c7d0042d191f99c525d2e6b0526
cluster_id: 568e6172235b453e29810358be1a945730887e604b22b6c78e051e3574ac53df
nodes:
  - {host: 127.0.0.1, port: 31740, peer_port: 31840, key: MCowBQYDK2VwAyEAS/MT7e/ciB2Bny2dW/PxgGKxbQ2Kt6lAVH7lejJF3wc=}
  - {host: 127.0.0.1, port: 31741, peer_port: 31841, key: MCowBQYDK2VwAyEA8aQWFsNZax4AJ1EyO/QYpuYAy2ZgzVf7cmqDJCFIxto=}
  - {host: 127.0.0.1, port: 31742, peer_port: 31842, key: MCowBQYDK2VwAyEA6wEPMVVfx/z6uoQRCp3N7pJT6S2UPKLPTfgUXZWPiE8=}
  - {host: 127.0.0.1, port: 31743, peer_port: 31843, key: MCowBQYDK2VwAyEAgXNdc0x5LQWbRspjSGII3WbfHBJZt70gbZxP5A/jLd8=}
admins:
  - MCowBQYDK2VwAyEA/W6txE04fcp66QqabvJLXHxC7MRYs6WjDwIA+re2OhU=
  - MCowBQYDK2VwAyEAk5P2pJz77p+/uVqqjJSyJ/8+g0JoKT+t8QJkci/UQIg=
  - MCowBQYDK2VwAyEA9vb4v/AWu/D6FW85gifFqmmumnxqN2Tr5PUEee7cGec=
  - MCowBQYDK2VwAyEAMClpmuu4qJC4Vnx4DEVlolRAQMMQ3l0Ckc9Cs7i8rwk=
allow_reply_hosts: []
public_hosts: []
state_machine: kv # application: log, kv, etcd, or the name of your own
client_auth: signature # who may send requests: everyone, or clients with granted rights
rules_version: 3 # version of the service's execution rules
admin_quorum: 3 # number of administrators who must approve a change or a grant
organisations: east=2,MCowBQYDK2VwAyEA9vb4v/AWu/D6FW85gifFqmmumnxqN2Tr5PUEee7cGec= north=0,MCowBQYDK2VwAyEA/W6txE04fcp66QqabvJLXHxC7MRYs6WjDwIA+re2OhU= south=1,MCowBQYDK2VwAyEAk5P2pJz77p+/uVqqjJSyJ/8+g0JoKT+t8QJkci/UQIg= west=3,MCowBQYDK2VwAyEAMClpmuu4qJC4Vnx4DEVlolRAQMMQ3l0Ckc9Cs7i8rwk= # the members of each organisation
cluster_state: existing # if set to existing, a replica without data waits for the others' state instead of starting a new cluster
durability: disk # where votes and state are kept; they survive a restart only on disk
data_dir: data # data directory; replica i uses its subdirectory i
listen: "" # address to listen on; if empty, the replica's host
reply_policy: listed # whether reply URLs may name any loopback address, or only the hosts that are listed
history_keep: 1 GiB # total size of the executed batches kept on disk; all means no limit
loss%: 0 # percentage of messages between replicas that is dropped, for tests
retry_times_before_view_change: 2 # failed attempts before the original client complains about the primary
sync_interval: 0.5 # seconds between two status messages of an idle replica
view_change_timeout: 20 # seconds without progress before the primary is replaced
primary_term: 0 # seconds after which even a correct primary hands over to the next replica; 0 means never
client_retry: 1 # minimum time without an answer before a request is sent to every replica, in seconds
max_drift: 5 # largest accepted difference from the primary's clock, in seconds
ckpt_interval: 8 # batches between checkpoints
window_checkpoints: 4 # size of the window, in checkpoint intervals
pipeline: 24 # batches that a primary may have in flight
max_batch: 8192 # maximum number of requests in a batch
max_batch_bytes: 1 MiB # maximum size of a batch, and so of an operation
window_bytes: 256 MiB # size of all batches in the window
client_window: 1024 # requests that one client may have in flight
reply_bytes: 64 KiB # size of the results kept for each client's retries
max_cached_result: 4 KiB # largest result kept for retries
max_clients: 20000 # number of clients whose used request numbers are remembered
max_state_bytes: 1 GiB # size of the application's keys and values
max_pending: 20000 # maximum number of requests waiting to be ordered
max_pending_bytes: 64 MiB # size of all requests waiting to be ordered
client_pending_bytes: 4 MiB # size of one client's waiting requests
result_cache: 64 MiB # size of all clients' recent results kept in memory, for retries
history_bytes: 64 MiB # size of the executed batches kept in memory
status_budget: 1 MiB # bytes resent to one peer per sync_interval, or four times as many for old batches
misc:
  network_timeout: 5 # timeout of an HTTP call in seconds
