# The routes for traefik.yml. All proxies of one service must have the same name, because a retry under
# another name is a new write. The checks' interval must be well below the proxies' --stop-delay.
http:
  routers:
    json: {entryPoints: [json], rule: "PathPrefix(`/`)", service: json}
  services:
    json:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:8080
          - url: http://127.0.0.1:8090
        healthCheck: {path: /readyz, interval: 300ms, timeout: 5s}

# These connections pass through unchanged, so the proxies for etcd's API still check certificates and
# passwords. An HTTP service with h2c:// works too, but Traefik then does not tell a watcher that its
# stream has ended until the watcher next sends something.
tcp:
  routers:
    grpc: {entryPoints: [grpc], rule: "HostSNI(`*`)", service: grpc}
    etcd: {entryPoints: [etcd], rule: "HostSNI(`*`)", service: etcd}
  services:
    grpc:
      loadBalancer:
        servers:
          - address: 127.0.0.1:8080
          - address: 127.0.0.1:8090
        healthCheck: &readyz
          send: "GET /readyz HTTP/1.0\r\n\r\n"
          expect: "HTTP/1.0 200"
          interval: 300ms
          timeout: 5s
    # If the proxies use TLS, give them --listen-metrics-urls with the same port on each host, and add that
    # to the check as "port".
    etcd:
      loadBalancer:
        servers:
          - address: 127.0.0.1:2379
          - address: 127.0.0.1:2479
        healthCheck: *readyz
