version: v2
plugins:
  - local: ["go", "tool", "protoc-gen-go"]
    out: gen
    opt:
      - paths=source_relative
  - local: ["go", "tool", "protoc-gen-go-grpc"]
    out: gen
    opt:
      - paths=source_relative
      - require_unimplemented_servers=true
  - local: ["go", "tool", "protoc-gen-grpc-gateway"]
    out: gen
    opt:
      - paths=source_relative
      - grpc_api_configuration=proto/pbft/v1/gateway.yaml
      - omit_package_doc=true
  - local: ["go", "-C", "tools", "run", "./openapi"]
    out: docs/api
    strategy: all
    opt:
      - grpc_api_configuration=proto/pbft/v1/gateway.yaml
      - openapi_configuration=proto/pbft/v1/openapi.yaml
      - json_names_for_fields=false
      - allow_merge=true
      - merge_file_name=pbft
