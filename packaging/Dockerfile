# SPDX-License-Identifier: Apache-2.0
#
# The image has one static program, and no shell. `tools/package.sh image` compiles the program, and
# then builds this file with the context build/static. See docs/guides/containers.md.
FROM scratch
ARG TARGETARCH
LABEL org.opencontainers.image.title=Pyralog \
      org.opencontainers.image.description="A replicated log that speaks Kafka's protocol" \
      org.opencontainers.image.licenses=Apache-2.0
# The user has a fixed id, so that volumes keep their owner from one image to the next.
COPY --chown=10001:10001 ${TARGETARCH}/image/data/ /
COPY ${TARGETARCH}/image/root/ /
ENV PATH=/usr/bin
USER 10001:10001
WORKDIR /var/lib/pyralog
VOLUME /var/lib/pyralog
# Kafka clients, native clients and HTTP.
EXPOSE 9092 9192 9194
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m CMD ["pyralog", "cluster", "ready", "--timeout=3s"]
ENTRYPOINT ["pyralog"]
CMD ["serve", "--config=/etc/pyralog/node.json", "--kafka-variables"]
