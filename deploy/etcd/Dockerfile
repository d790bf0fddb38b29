# Debian's etcd, which is also the one that the tests run.
FROM debian:12-slim
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends etcd-client etcd-server \
 && rm -rf /var/lib/apt/lists/* \
 && install --directory --owner etcd --group etcd --mode 700 /data
USER etcd
CMD ["etcd", "--data-dir=/data"]
