# The image with fluxkv and fluxctl. Build it from the root of the checkout:
#   docker build -f deploy/Dockerfile -t fluxkv .
# --build-arg DEBIAN=13 chooses another release. The package needs the libraries of the release that has built it.
ARG DEBIAN=12

FROM debian:${DEBIAN}-slim AS build
# With it the build gets GCC, CMake and Node.js, which are newer than those of Debian.
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
WORKDIR /src
COPY . .
# PROFILE=no leaves out the profile-guided optimisation of the server, and takes about half the time.
ARG PROFILE=yes
RUN case "$PROFILE" in \
      yes) ./x package ;; \
      no) ./x package --quick ;; \
      *) echo "PROFILE is '$PROFILE'; expected yes or no" >&2; exit 2 ;; \
    esac

FROM debian:${DEBIAN}-slim
COPY --from=build /src/build/package/fluxkv_*.deb /tmp/
# The user exists before the package is installed, so volumes keep their owner from one image to the next.
# A new volume takes its owner from the directory at which it is mounted.
RUN groupadd --gid 10001 fluxkv \
 && useradd --uid 10001 --gid fluxkv --home-dir /data --no-create-home --shell /usr/sbin/nologin fluxkv \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends curl /tmp/fluxkv_*.deb \
 && rm -rf /tmp/fluxkv_*.deb /var/lib/apt/lists/* \
 && install --directory --owner fluxkv --group fluxkv /data /passwords

USER 10001:10001
WORKDIR /data
VOLUME /data
EXPOSE 6379 8379
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s \
  CMD ["curl", "--fail", "--silent", "--noproxy", "*", "http://127.0.0.1:8379/readyz"]
# A cluster of one node. It starts only with a password and TLS, or with FLUXKV_INSECURE=yes.
CMD ["fluxkv", "server", "--data-dir=/data", \
     "--listen-resp=0.0.0.0:6379", "--advertise-resp=127.0.0.1:6379", \
     "--listen-http=0.0.0.0:8379", "--advertise-http=127.0.0.1:8379"]
