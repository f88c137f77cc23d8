version: v2
inputs:
  - directory: ../../../proto
    types: [pbft.v1.ClientService, pbft.v1.ReadService, pbft.v1.FollowService]
plugins:
  - local: protoc-gen-ts_proto
    out: gen
    opt: outputServices=grpc-js
