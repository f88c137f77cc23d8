# A cluster of four replicas on this machine. Only the key "nodes" is required.
# "pbftd config" prints all other keys with the values that take effect.
nodes:
  - {host: localhost, port: 30000}
  - {host: localhost, port: 30001}
  - {host: localhost, port: 30002}
  - {host: localhost, port: 30003}

# The addresses on which "pbft -id INDEX" listens for replies.
clients:
  - {host: localhost, port: 20001}
  - {host: localhost, port: 20002}
