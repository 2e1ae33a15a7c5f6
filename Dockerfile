# The image of the broker: docker build -t heronry .
# Nothing in it depends on the processor: docker buildx build --platform linux/amd64,linux/arm64 .
ARG RUST=1.95
ARG DEBIAN=bookworm

FROM rust:${RUST}-slim-${DEBIAN} AS compilers
RUN apt-get update \
 && apt-get install -y --no-install-recommends g++ make curl ca-certificates clang libclang-dev python3 \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /heronry

# The longest part, made again only when its version changes.
FROM compilers AS rocksdb
COPY Cargo.lock ./
COPY tools/rocksdb.sh tools/rocksdb-c++ tools/
RUN HERONRY_CACHE=/cache tools/rocksdb.sh

# Both packages are named, so the features are those of `make build`.
# Crates that were fetched and compiled are kept by the builder, apart from these layers, so a change of the sources compiles only what is ours.
FROM compilers AS build
COPY --from=rocksdb /cache /cache
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/heronry/target \
    RUSTFLAGS=$(tools/pgo/flags.sh) \
 && export HERONRY_CACHE=/cache ROCKSDB_STATIC=1 RUSTFLAGS RUSTC_WRAPPER="$PWD/tools/pgo/rustc.sh" \
 && ROCKSDB_LIB_DIR=$(tools/rocksdb.sh) cargo build --release --locked -p heronry-node -p heronry-loadtest --bin heronry --bin heronry-loadtest \
 && strip --strip-debug -o /heronry.stripped target/release/heronry \
 && strip --strip-debug -o /heronry-loadtest.stripped target/release/heronry-loadtest \
 && tools/dist/materials.py notices >/THIRD-PARTY-NOTICES.txt

# What the programs need of a system, and nothing else: their libraries, public authorities, a user, and how names are looked up.
FROM debian:${DEBIAN}-slim AS files
COPY --from=build /heronry.stripped /image/usr/local/bin/heronry
COPY --from=build /heronry-loadtest.stripped /image/usr/local/bin/heronry-loadtest
COPY --from=build /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/
COPY --from=build /heronry/LICENSE /THIRD-PARTY-NOTICES.txt /image/usr/share/doc/heronry/
RUN /image/usr/local/bin/heronry --version \
 && ldd /image/usr/local/bin/* | grep -o '/lib[^ ]*' | sort -u | xargs cp --dereference --parents --target-directory /image \
 && cp --parents /usr/share/doc/libc6/copyright /usr/share/doc/libstdc++6/copyright /image \
 && mkdir -p /image/etc/heronry /image/var/lib /image/tmp && chmod 1777 /image/tmp \
 && echo 'heronry:x:5222:5222::/var/lib/heronry:/bin/false' >/image/etc/passwd \
 && echo 'heronry:x:5222:' >/image/etc/group \
 && echo 'hosts: files dns' >/image/etc/nsswitch.conf \
 && mkdir /data

FROM scratch AS heronry
ARG VERSION=1.0.0
ARG REVISION=
LABEL org.opencontainers.image.title="Heronry" \
      org.opencontainers.image.description="A clustered MQTT and XMPP broker for things" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
COPY --from=files /image /
COPY --from=files --chown=5222:5222 /data /var/lib/heronry
ENV PATH=/usr/local/bin
USER 5222:5222
# The data directory is here unless the configuration names another one. Everything else may be read-only.
WORKDIR /var/lib/heronry
VOLUME /var/lib/heronry
# MQTT listens once gateway.mqtt.listen_tls is set.
EXPOSE 5222 5223 8883
STOPSIGNAL SIGTERM
# Whether another process in its place would do better; a node that waits for others is fine.
HEALTHCHECK --interval=10s --timeout=5s --start-period=10m --retries=6 CMD ["heronry", "probe", "healthz"]
ENTRYPOINT ["heronry"]
CMD ["run"]
