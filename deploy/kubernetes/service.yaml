# This service gives each replica the stable name pbft-N.pbft.NAMESPACE.svc, which pbft.yaml uses as its
# host. Clients connect to every replica themselves, so there is no load-balanced address.
apiVersion: v1
kind: Service
metadata:
  name: pbft
  labels:
    app.kubernetes.io/name: pbft
spec:
  clusterIP: None
  # A replica becomes ready only after it has reached a quorum, so its peers must find it before then.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: pbft
  ports:
    - {name: public, port: 30000, targetPort: public}
    - {name: peer, port: 30100, targetPort: peer}
