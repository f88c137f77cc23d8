# A cluster of four replicas on this machine, without keys. "pbftd --all" runs it.
# Its application is "log", which only appends operations to a list and has no reads.
# For a key-value store, create a cluster with "pbftd init DIR --app kv".
# docs/reference/configuration.md describes every key; only "nodes" is required.
nodes:
    - host: localhost
      port: 30000
    - host: localhost
      port: 30001
    - host: localhost
      port: 30002
    - host: localhost
      port: 30003

# The addresses on which "pbft -id INDEX" listens for replies.
clients:
    - host: localhost
      port: 20001
    - host: localhost
      port: 20002

# The version of the rules that a new cluster begins with. Existing data keeps its own.
rules_version: 10

# The percentage of messages between replicas that is dropped, for experiments.
loss%: 0

# The number of batches between two checkpoints.
ckpt_interval: 10

# The number of failed attempts before "pbft -id INDEX" complains about the primary.
retry_times_before_view_change: 2

# The time between two status messages of an idle replica, in seconds.
sync_interval: 5

misc:
    # The timeout of an HTTP call, in seconds.
    network_timeout: 5
