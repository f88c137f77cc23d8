# Traefik 3.7 or newer in front of two proxies of each kind; see docs/proxy.md#behind-a-load-balancer. This file opens
# the ports, and pbft.yml has the routes. Delete the part that you do not need from both.
global:
  checkNewVersion: false

entryPoints:
  # JSON and gRPC, from "pbft serve". Passwords pass through, so add TLS before you open these ports.
  json:
    address: 127.0.0.1:8000
  grpc:
    address: 127.0.0.1:8001
  # etcd's API, from "pbft serve --etcd".
  # Open this port to other machines only if the proxies use TLS. Their certificates must then include the
  # balancer's name, and the URL that they advertise must begin with https://.
  etcd:
    address: 127.0.0.1:2300

providers:
  file:
    filename: /etc/traefik/pbft.yml
