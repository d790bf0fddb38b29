# The settings of the service fluxkv-gateway. Each flag of `fluxkv gateway --help` may stand here, without its dashes.
# Relative paths begin in /etc/fluxkv. After a change: systemctl restart fluxkv-gateway

# listen-wire of some nodes. The gateway learns the others from them.
endpoints: 127.0.0.1:7378

listen-http: 127.0.0.1:8080
#listen-resp: 127.0.0.1:6390

# For a cluster with a password and certificates. The group fluxkv must be able to read these files.
# `fluxctl cert create gateway=HOST` makes the folder certs/gateway.
#password-file: password
#cluster-tls-ca: certs/gateway/ca.crt
# A gateway that other machines can reach needs that password, and a certificate of its own.
#tls-cert: certs/gateway/tls.crt
#tls-key: certs/gateway/tls.key

# Requests per second for all users together.
#rate: 10000
# Memory for the values of reads that allow an age.
#cache-bytes: 64MiB
