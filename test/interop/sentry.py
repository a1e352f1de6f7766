#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Creates the topics of the package sentry-kafka-schemas, with the requests that Sentry sends and from a deployment file."""

import json

import interop
import confluent_python

VERSION = "3.0.4"
MIB = 1 << 20


def read_topics():
    """Return {topic: its settings}."""
    packages = interop.make_importable(f"sentry-kafka-schemas=={VERSION}", "pyyaml==6.0.5")
    import yaml

    files = packages.glob("sentry_kafka_schemas/topics/*.yaml")
    topics = {path.stem: yaml.safe_load(path.read_text()).get("topic_creation_config", {}) for path in files}
    assert any(int(settings.get("max.message.bytes", 0)) > 16 * MIB for settings in topics.values())
    return topics


def install():
    confluent_python.install()
    read_topics()


def check_settings(bootstrap):
    api, topics = confluent_python.admin_api, read_topics()
    admin = api.AdminClient({"bootstrap.servers": bootstrap})
    for resource, future in admin.describe_configs([api.ConfigResource("topic", name) for name in topics]).items():
        confluent_python.expect({key: future.result()[key].value for key in topics[resource.name]}, topics[resource.name])


def created(target):
    """Sentry's topics are created, and keep their settings"""
    api = confluent_python.admin_api
    admin = api.AdminClient({"bootstrap.servers": target.bootstrap})
    for future in admin.create_topics([api.NewTopic(name, 1, 1, config=settings) for name, settings in read_topics().items()]).values():
        future.result()
    check_settings(target.bootstrap)


def large_events(target):
    """only an event that is really too large is refused"""
    errors = []
    producer = confluent_python.ck.Producer({"bootstrap.servers": target.bootstrap, "message.max.bytes": 60 * MIB})
    for size in (15 * MIB, 20 * MIB, 49 * MIB, 100):
        producer.produce("events", bytes(size), on_delivery=lambda error, _: errors.append(error and error.name()))
        producer.flush(120)
    confluent_python.expect(errors, [None, "MSG_SIZE_TOO_LARGE", "MSG_SIZE_TOO_LARGE", None])


def declared(target):
    """a deployment file declares all of Sentry's topics"""
    path = target.directory / "sentry.json"
    path.write_text(
        json.dumps({"deployment": {"topics": [{"name": name, "configs": settings} for name, settings in read_topics().items()]}}, indent=2)
    )
    with interop.harness.Cluster(1, {"node.deployment_file": str(path)}) as cluster:
        cluster.start()
        check_settings(cluster.kafka_bootstrap)


def run(target, report):
    report.functions([created, large_events, declared], target)


if __name__ == "__main__":
    interop.main(run, install, nodes=1)
