# The settings of the service fluxkv. Each flag of `fluxkv server --help` may stand here, without its dashes.
# Relative paths begin in /etc/fluxkv. After a change: systemctl restart fluxkv
#
# As it is, this file describes a cluster of one node that only this machine can reach.

# The name, the engine and the first members are stored at the first start. Choose them before it.
name: n1
data-dir: /var/lib/fluxkv
# memory keeps all data in memory, rocksdb keeps it on disk. Both are durable.
engine: memory

# A cluster of several nodes: the same list on each of them.
#initial-cluster: n1=10.0.0.1:7380,n2=10.0.0.2:7380,n3=10.0.0.3:7380
# Or a further node for a running cluster: the peer addresses of some of its nodes, and its role.
#join: 10.0.0.1:7380,10.0.0.2:7380
#join-as: voter

# Other nodes.
listen-peer: 127.0.0.1:7380
# Redis clients.
listen-resp: 127.0.0.1:6379
# HTTP clients, fluxctl, fluxkv cdc, and /metrics.
listen-http: 127.0.0.1:8379
# gRPC clients.
listen-grpc: 127.0.0.1:7379
# The C++ client, and gateways.
listen-wire: 127.0.0.1:7378

# A node that other machines can reach needs a password and certificates; `fluxctl cert create` makes certificates.
# The group fluxkv must be able to read these files. `systemctl reload fluxkv` loads new certificates at once.
#password-file: password
#tls-cert: certs/n1/tls.crt
#tls-key: certs/n1/tls.key
#peer-tls-cert: certs/n1/peer.crt
#peer-tls-key: certs/n1/peer.key
#peer-tls-ca: certs/n1/peer-ca.crt

# Writes are refused while the node uses more memory than this.
#max-memory: 4GiB
#log-level: info
# Who has changed or exported what, as JSON. The journal has the same lines.
#audit-file: /var/lib/fluxkv/audit.json
