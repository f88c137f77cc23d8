# The routes for traefik.yml. All proxies of one service must have the same name, because a retry under
# another name is a new write. The checks' interval must be well below the proxies' --stop-delay.
# To call the proxies for JSON and gRPC with TLS, uncomment the lines that begin with "#tls", and delete
# those that end with "#plain".
# Copy the certificate of their authority to /etc/pbft/proxies.crt, and replace localhost with a name that
# the certificates of both proxies include.
# Traefik uses a proxy only after a check has succeeded, so once a restarted proxy is ready, wait another
# second before you stop the other. After a proxy has crashed, Traefik fails new calls until its next check.
http:
  routers:
    json: {entryPoints: [json], rule: "PathPrefix(`/`)", service: json}
    # If a proxy crashes, curl --retry would repeat a write after 502, so one without a key gets 424.
    unnamed-writes:
      entryPoints: [json]
      rule: "Method(`POST`) && (Path(`/request`) || Path(`/v1/submit`)) && !HeaderRegexp(`Idempotency-Key`, `.`)"
      middlewares: [do-not-repeat]
      service: json
  middlewares:
    do-not-repeat:
      errors: {status: ["502"], statusRewrites: {"502": 424}, service: noop@internal}
  services:
    json:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:8080 #plain
          - url: http://127.0.0.1:8090 #plain
          #tls - url: https://127.0.0.1:8080
          #tls - url: https://127.0.0.1:8090
        #tls serversTransport: proxies
        healthCheck: {path: /readyz, interval: 300ms, timeout: 5s}
  #tls serversTransports:
  #tls   proxies: {rootCAs: [/etc/pbft/proxies.crt], serverName: localhost, disableHTTP2: true}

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
            #tls tls: true
          - address: 127.0.0.1:8090
            #tls tls: true
        serversTransport: announced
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
  serversTransports:
    # Over TCP, only a line of the PROXY protocol can name the caller's address.
    announced:
      proxyProtocol: {version: 1}
      #tls tls: {rootCAs: [/etc/pbft/proxies.crt], serverName: localhost}
