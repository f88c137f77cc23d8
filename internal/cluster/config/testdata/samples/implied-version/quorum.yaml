cluster_id: 1234567890123456789012345678901234567890123456789012345678901234
nodes:
  - {host: localhost, port: 30000, key: MCowBQYDK2VwAyEAiojj3XQJ8ZX9UtstPLpdcspnCb8dlBIb83SIAbQPb1w=}
state_machine: kv
client_auth: signature
admin_quorum: 2
admins: [
MCowBQYDK2VwAyEAiodf/x6zhFFXes1a/uQFRWVo3XyJ4JCGOgVXvHr0nxc=,
MCowBQYDK2VwAyEA6kpsY+KcUgq+9VB7Ey7F+ZVHdq6+vnuSQh7qaRRG0iw=
]
