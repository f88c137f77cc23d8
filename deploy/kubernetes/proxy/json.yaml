# The proxy for the JSON and gRPC API, as a sidecar. It has no users, so it listens only inside its pod,
# and has no service. ../README.md explains how to create the ConfigMap pbft-config
# and the Secret pbft-proxy-key.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: pbft-app
  labels:
    app.kubernetes.io/name: pbft-app
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: pbft-app
  template:
    metadata:
      labels:
        app.kubernetes.io/name: pbft-app
    spec:
      automountServiceAccountToken: false
      # The variables for a service named pbft or etcd could be mistaken for settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: pbft-app
      containers:
        # Add your service's container here. It reaches the cluster at http://127.0.0.1:8080.
        - name: proxy
          # Replace this with the name under which you have pushed the image.
          image: registry.example/pbft:VERSION
          command: [/usr/bin/pbft, serve]
          args:
            # Only this pod can reach that address. Replace --allow-anonymous before you change it.
            - --listen=127.0.0.1:8080
            - --allow-anonymous
            - --listen-metrics-urls=http://0.0.0.0:8081
            # Both containers are told to stop at once, so allow as long as your service needs to finish.
            - --stop-delay=10s
          env:
            - {name: PBFT_KEY, value: /etc/pbft-key/proxy.pem}
          ports:
            - {name: metrics, containerPort: 8081}
          # /livez succeeds during an outage of the cluster, which a restart of the proxy would not end.
          livenessProbe:
            httpGet: {port: metrics, path: /livez}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {port: metrics, path: /readyz}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
          # There is no limit on memory, because the need depends on the size of the callers' responses.
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/pbft, readOnly: true}
            - {name: key, mountPath: /etc/pbft-key, readOnly: true}
      volumes:
        - name: config
          configMap:
            name: pbft-config
        - name: key
          secret:
            # All pods share this key, and so its name. A retry under another name would be a new write.
            secretName: pbft-proxy-key
            # The proxy refuses a key that other users can read. fsGroup gives it access to this file.
            defaultMode: 0440
