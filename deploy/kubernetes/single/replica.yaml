# One organisation's replica of a shared cluster. docs/install.md explains how to create the ConfigMap
# pbft-config and the Secret pbft-key. ../statefulset.yaml explains the probes and the resources.

# The replica's host name in pbft.yaml must lead to this service, which must pass TLS through unchanged.
apiVersion: v1
kind: Service
metadata:
  name: pbft
  labels:
    app.kubernetes.io/name: pbft
spec:
  type: LoadBalancer
  # This preserves the callers' addresses, by which the replica limits strangers.
  externalTrafficPolicy: Local
  # A replica becomes ready only after it has reached a quorum, so its peers must find it before then.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: pbft
  ports:
    - {name: public, port: 30000, targetPort: public}
    - {name: peer, port: 30100, targetPort: peer}
---
# Kubernetes cannot see whether another organisation's replica is down, so it must not evict this one.
# To drain the node, agree on a time with the others, and delete the pod yourself.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pbft
  labels:
    app.kubernetes.io/name: pbft
spec:
  maxUnavailable: 0
  selector:
    matchLabels:
      app.kubernetes.io/name: pbft
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pbft
  labels:
    app.kubernetes.io/name: pbft
spec:
  serviceName: pbft
  replicas: 1
  # The default policy would refuse to update a pod that is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: pbft
  template:
    metadata:
      labels:
        app.kubernetes.io/name: pbft
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Organisations that share a Kubernetes cluster must not share a node, whatever their namespaces.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              namespaceSelector: {}
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: pbft
      containers:
        - name: pbftd
          # Replace this with the name under which you have pushed the image.
          image: registry.example/pbft:VERSION
          args: [--log-format, json]
          env:
            # The replica derives its index from this key, not from the pod's name.
            - {name: PBFT_KEY, value: /etc/pbft-key/replica.pem}
          ports:
            - {name: public, containerPort: 30000}
            - {name: peer, containerPort: 30100}
          startupProbe:
            httpGet: {scheme: HTTPS, port: public, path: /healthz}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {scheme: HTTPS, port: public, path: /healthz}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {scheme: HTTPS, port: public, path: /readyz}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
            requests: {cpu: 250m, memory: 3Gi}
            limits: {memory: 3Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /var/lib/pbft}
            - {name: config, mountPath: /etc/pbft, readOnly: true}
            - {name: key, mountPath: /etc/pbft-key, readOnly: true}
      volumes:
        - name: config
          configMap:
            name: pbft-config
        - name: key
          secret:
            secretName: pbft-key
            # The replica refuses a key that other users can read. fsGroup gives it access to this file.
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
