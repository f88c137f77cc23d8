# Four replicas on four nodes, for Kubernetes 1.28 or newer. four-replicas.md explains how to create the
# ConfigMap pbft-config and the Secret pbft-keys.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pbft
  labels:
    app.kubernetes.io/name: pbft
spec:
  serviceName: pbft
  replicas: 4
  # No replica is ready until a quorum is running, so the default policy of starting the pods one by one
  # would never get past the first. Updates still replace one pod at a time, and wait until it is ready.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # Some versions of Kubernetes ignore this under the Parallel policy, so the readiness probe has its own margin.
  minReadySeconds: 15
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
      # Replicas that share a node fail together, so a pod stays pending until it can have a node to itself.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: pbft
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: pbft
      containers:
        - name: pbftd
          # Replace this with the name under which you have pushed the image.
          image: registry.example/pbft:VERSION
          args: [--log-format, json]
          env:
            - name: POD_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # The replica derives its index from this key, not from the pod's name.
            - {name: PBFT_KEY, value: /etc/pbft-key/replica.pem}
          ports:
            - {name: public, containerPort: 30000}
            - {name: peer, containerPort: 30100}
          # /healthz does not depend on the other replicas, so losing the quorum restarts nothing. It
          # answers only once the replica has loaded its data, which may take minutes for a large state.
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
          # Rolling updates and the disruption budget stop the next replica once this one is ready. A quorum is
          # not enough for that, so "linked" makes a new pod wait until it has a link to every other voter,
          # and all the history that it can fetch.
          # Four successes in a row show that it keeps up for about 15 seconds.
          readinessProbe:
            httpGet: {scheme: HTTPS, port: public, path: "/readyz?linked"}
            periodSeconds: 5
            timeoutSeconds: 5
            successThreshold: 4
            failureThreshold: 2
          # This is enough for the default max_state_bytes with small values; see docs/production.md#memory. There
          # is no CPU limit, because a throttled primary slows down the whole cluster. The memory request
          # equals the limit, because a node evicts pods that exceed their requests first.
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
            # Each container sees only its own key, so breaking into one does not yield a quorum.
            - name: keys
              mountPath: /etc/pbft-key/replica.pem
              subPathExpr: replica-$(POD_INDEX).pem
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: pbft-config
        - name: keys
          secret:
            secretName: pbft-keys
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
