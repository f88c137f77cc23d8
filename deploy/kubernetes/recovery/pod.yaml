# A shell with a stopped replica's volume and key; see ../README.md. The replica's own image has no shell.
apiVersion: v1
kind: Pod
metadata:
  name: recovery-0
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: shell
      # This image sees the key, so use one that you trust. It needs sleep, cat and tar.
      image: busybox:1.37
      command: [sleep, infinity]
      workingDir: /var/lib/pbft
      env:
        - {name: PBFT_KEY, value: /etc/pbft-key/replica.pem}
        # The replica's image sets this too, so that both find the same data.
        - {name: PBFT_DATA_DIR_FALLBACK, value: /var/lib/pbft/data}
      resources:
        requests: {cpu: 250m, memory: 3Gi}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
      volumeMounts:
        - {name: data, mountPath: /var/lib/pbft}
        - {name: key, mountPath: /etc/pbft-key, readOnly: true}
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: data-pbft-0
    - name: key
      secret:
        secretName: pbft-key
        items: [{key: replica.pem, path: replica.pem}]
        defaultMode: 0440
