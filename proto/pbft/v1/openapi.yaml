# What docs/api says of the service as a whole.
openapiOptions:
  file:
    - file: "pbft/v1/types.proto"
      option:
        info:
          title: "pbft"
          version: "v1"
          description: "The JSON interface of a Byzantine-fault-tolerant state machine."
          license:
            name: "Apache-2.0"
