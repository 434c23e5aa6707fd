# The image of SisyphusDB: two static binaries and an empty data directory, nothing else.
#
#   docker build -t sisyphus .
#   docker run --rm sisyphus --help
#   docker run --rm --entrypoint sicli sisyphus --help
#   docker build --target etcd -t sisyphus/etcd .       in the place of etcd's image: docs/migration.md#kubeadm

FROM rust:1.100.1-bookworm AS build
WORKDIR /build
COPY . .
# Static with glibc: `scratch` has no loader and no libraries. Since glibc 2.34 the resolver's "files"
# and "dns" live inside libc itself, so a static binary still reads /etc/hosts and asks the name server
# that Docker or Kubernetes wrote into /etc/resolv.conf; bookworm has 2.36.
#
# RUSTFLAGS replaces the flags of .cargo/config.toml, which are there for the simulator alone. With an
# explicit --target they do not reach procedural macros, which cannot be static.
ENV RUSTFLAGS="-C target-feature=+crt-static" \
    CARGO_PROFILE_DIST_DEBUG=none \
    CARGO_PROFILE_DIST_STRIP=symbols
# The caches keep downloaded and compiled dependencies between builds; they need BuildKit. Cargo compares the times of
# files, so without `touch` it would take the cached crates of a newer checkout for those of this one.
RUN --mount=type=cache,id=sisyphus-registry,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=sisyphus-target,target=/build/target,sharing=locked \
    find . -path ./target -prune -o -type f -exec touch {} + \
    && target="$(rustc --print host-tuple)" \
    && cargo build --locked --profile dist --package sisyphus --bins --target "$target" \
    && mkdir -p image/bin image/data \
    && cp "target/$target/dist/sisyphus" "target/$target/dist/sicli" image/bin/ \
    && ln -sf sisyphus image/bin/etcd

# The labels of both images. deploy/release reads them, one from each line.
FROM scratch AS labelled
LABEL org.opencontainers.image.title="SisyphusDB"
LABEL org.opencontainers.image.description="A distributed, strongly consistent key-value store that speaks etcd's protocol"
LABEL org.opencontainers.image.version="0.5.0"
LABEL org.opencontainers.image.licenses="MIT"

# The same programs for manifests that were written for etcd's image. Those expect root: kubeadm's keys and data directory
# belong to it.
FROM labelled AS etcd
COPY --from=build /build/image/bin /usr/local/bin
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]

FROM labelled
COPY --from=build /build/image/bin /bin
# An empty directory of the right owner: a fresh named volume takes both from here.
COPY --from=build --chown=10001:10001 /build/image/data /data
# A number, because there is no /etc/passwd, and because Kubernetes can tell only from a number that the
# user is not root.
USER 10001:10001
WORKDIR /data
VOLUME ["/data"]
# Clients · peers
EXPOSE 2379 2380
# `docker stop` asks politely; the server drains its requests and syncs before it goes.
STOPSIGNAL SIGTERM
ENTRYPOINT ["sisyphus"]
CMD ["serve"]
