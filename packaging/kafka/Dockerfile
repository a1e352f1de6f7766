# SPDX-License-Identifier: Apache-2.0
#
# The image for files and libraries that were written for Kafka's images. It adds bash, BusyBox and
# the scripts of this directory to the plain image. See docs/guides/containers.md.
ARG BASE
FROM ${BASE}
ARG TARGETARCH
COPY ${TARGETARCH}/image/kafka/ /
ENV PATH=/usr/bin:/bin:/opt/kafka/bin
# Testcontainers replaces the command with a shell.
ENTRYPOINT []
CMD ["/etc/kafka/docker/run"]
