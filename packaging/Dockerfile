# SPDX-License-Identifier: Apache-2.0
#
# Build the image in the root of the repository: docker build -f packaging/Dockerfile -t localhost/pyralog .
FROM debian:12-slim AS build
COPY . /src
RUN apt-get update && /src/tools/package.sh

FROM debian:12-slim
COPY --from=build /src/build/deb/pyralog_*.deb /tmp/
# The user has a fixed id, so that volumes keep their owner from one image to the next.
RUN groupadd --gid 10001 pyralog \
    && useradd --uid 10001 --gid pyralog --home-dir /var/lib/pyralog --shell /usr/sbin/nologin pyralog \
    && apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates librdkafka1 /tmp/pyralog_*.deb \
    && rm -rf /tmp/pyralog_*.deb /var/lib/apt/lists/*
USER 10001:10001
WORKDIR /var/lib/pyralog
VOLUME /var/lib/pyralog
# Kafka clients, native clients, peers and HTTP.
EXPOSE 9092 9192 9193 9194
ENTRYPOINT ["pyralog"]
CMD ["serve", "--config=/etc/pyralog/node.json"]
