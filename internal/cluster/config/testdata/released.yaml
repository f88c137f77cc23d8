cluster_id: 3ad18a30c01e276a3a779a1a68647b24f89adb29d85df6dd7030aa9e3492be94
nodes:
  - {host: localhost, port: 30000, peer_port: 30100}
  - {host: localhost, port: 30001, peer_port: 30101}
  - {host: localhost, port: 30002, peer_port: 30102}
  - {host: localhost, port: 30003, peer_port: 30103}
clients:
  - {host: localhost, port: 20001}
  - {host: localhost, port: 20002}
allow_reply_hosts: []
state_machine: log
client_auth: none
durability: disk
data_dir: data
history_keep: 1 GiB
loss%: 0
retry_times_before_view_change: 2
sync_interval: 5
view_change_timeout: 2
client_retry: 1
max_drift: 5
ckpt_interval: 10
window_checkpoints: 4
pipeline: 30
depth: 2
max_batch: 8192
max_batch_bytes: 1 MiB
window_bytes: 256 MiB
client_window: 1024
reply_bytes: 64 KiB
max_cached_result: 4 KiB
max_clients: 10000
max_state_bytes: 1 GiB
max_pending: 20000
max_pending_bytes: 64 MiB
client_pending_bytes: 4 MiB
result_cache: 64 MiB
history_bytes: 64 MiB
status_budget: 1 MiB
misc:
  network_timeout: 5
