# The simulator as an image, for campaigns on many machines.
#
#   docker build --file deploy/campaign/Dockerfile --build-arg COMMIT="$(git rev-parse --short HEAD)" --tag sisyphus-sim .

FROM rust:1.100.1-bookworm AS build
WORKDIR /build
COPY . .
# The findings name it, because the image has no repository.
ARG COMMIT
RUN SIM_COMMIT="$COMMIT" cargo build --locked --profile dist --package sisyphus-sim --bin sim

FROM debian:bookworm-slim
COPY --from=build /build/target/dist/sim /usr/local/bin/sim
USER 10001:10001
WORKDIR /findings
ENTRYPOINT ["sim"]
