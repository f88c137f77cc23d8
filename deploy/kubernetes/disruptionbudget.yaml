# A cluster of four replicas tolerates one that is down. Keep the limit at 1 in a larger cluster too, so
# that draining nodes does not use up the cluster's tolerance for real faults.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pbft
  labels:
    app.kubernetes.io/name: pbft
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: pbft
