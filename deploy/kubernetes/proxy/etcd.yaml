# Two proxies for etcd's API behind one service. ../README.md explains how to create the ConfigMap
# pbft-config and the Secrets pbft-proxy-key and pbft-etcd-tls.
apiVersion: v1
kind: Service
metadata:
  name: pbft-etcd
  labels:
    app.kubernetes.io/name: pbft-etcd
spec:
  selector:
    app.kubernetes.io/name: pbft-etcd
  ports:
    - {name: client, port: 2379, targetPort: client}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pbft-etcd
  labels:
    app.kubernetes.io/name: pbft-etcd
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: pbft-etcd
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: pbft-etcd
  labels:
    app.kubernetes.io/name: pbft-etcd
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: pbft-etcd
  template:
    metadata:
      labels:
        app.kubernetes.io/name: pbft-etcd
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
              app.kubernetes.io/name: pbft-etcd
      containers:
        - name: proxy
          # Replace this with the name under which you have pushed the image.
          image: registry.example/pbft:VERSION
          command: [/usr/bin/pbft, serve]
          args:
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://pbft-etcd.$(NAMESPACE).svc:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            # The nodes go on sending connections to a stopping pod until they have heard of it.
            - --stop-delay=10s
            - --cert-file=/etc/pbft-tls/tls.crt
            - --key-file=/etc/pbft-tls/tls.key
            - --trusted-ca-file=/etc/pbft-tls/ca.crt
          env:
            - {name: PBFT_KEY, value: /etc/pbft-key/proxy.pem}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          ports:
            - {name: client, containerPort: 2379}
            - {name: metrics, containerPort: 2381}
          # /livez succeeds during an outage of the cluster, which a restart of the proxy would not end.
          livenessProbe:
            httpGet: {port: metrics, path: /livez}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          # A proxy that has lost the cluster sends its callers away. The service must stop sending them back
          # before their leases expire.
          readinessProbe:
            httpGet: {port: metrics, path: /readyz}
            periodSeconds: 2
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
            - {name: tls, mountPath: /etc/pbft-tls, readOnly: true}
            - {name: snapshots, mountPath: /tmp}
      volumes:
        - name: config
          configMap:
            name: pbft-config
        - name: key
          secret:
            # All pods share this key, and so its name and its rights.
            secretName: pbft-proxy-key
            # The proxy refuses a key that other users can read. fsGroup gives it access to this file.
            defaultMode: 0440
        - name: tls
          secret:
            secretName: pbft-etcd-tls
            defaultMode: 0440
        - name: snapshots
          emptyDir: {}
