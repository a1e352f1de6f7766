#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Send the same requests to Pyralog's registry and to Apicurio's imitation of Confluent's API, and then migrate from Apicurio.

Apicurio is a second opinion, not a judge. A request whose responses differ must say why in REQUESTS.
"""

import contextlib
import json
import subprocess

import interop
from interop import harness
import registry

ARTIFACT = "io.apicurio:apicurio-registry-app:3.3.3:tar.gz:all"
COMPARED = ("error_code", "version", "subject", "is_compatible", "compatibility", "compatibilityLevel", "mode", "references")


def avro(*fields, name="User", **more):
    return {"schema": json.dumps({"type": "record", "name": name, "fields": list(fields)}), **more}


def proto(fields):
    return {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3";\nmessage M {{ {fields} }}\n'}


def json_schema(is_open=False, **properties):
    return {
        "schemaType": "JSON",
        "schema": json.dumps(
            {
                "$schema": "http://json-schema.org/draft-07/schema#",
                "type": "object",
                "additionalProperties": is_open,
                "properties": {name: {"type": kind} for name, kind in properties.items()},
            }
        ),
    }


NAME, AGE = {"name": "name", "type": "string"}, {"name": "age", "type": "int"}
OPTIONAL_AGE = AGE | {"default": 0}
TEAM = avro({"name": "lead", "type": "User"}, name="Team", references=[{"name": "User", "subject": "user", "version": 1}])
LEVEL = "Apicurio has no level until one is set. Confluent's default is BACKWARD, and a subject without its own gives 40408."
STATUS = "Apicurio's status is 409, but Confluent's status is always the first three digits of the error code."
INVALID = "Pyralog has Confluent's code for this invalid argument."
STRICTER = "Apicurio has its own, stricter rules for Protobuf. The encoding allows this change, and so does Confluent."

# The method, the path, the body, and why the responses differ.
REQUESTS = [
    ("GET", "/subjects"),
    ("GET", "/config", None, LEVEL),
    ("GET", "/mode"),
    ("GET", "/schemas/ids/77"),
    ("GET", "/subjects/user/versions"),
    ("PUT", "/config", {"compatibility": "BACKWARD"}),
    ("PUT", "/config", {"compatibility": "SIDEWAYS"}),
    ("POST", "/subjects/user", avro(NAME)),
    ("POST", "/subjects/user/versions", avro(NAME)),
    ("POST", "/subjects/user/versions", avro(NAME)),
    ("POST", "/subjects/user/versions", {"schema": "{"}),
    ("POST", "/subjects/user/versions", avro(NAME, AGE)),
    ("POST", "/compatibility/subjects/user/versions/latest", avro(NAME, AGE)),
    ("POST", "/compatibility/subjects/user/versions", avro(NAME, OPTIONAL_AGE)),
    ("POST", "/subjects/user/versions", avro(NAME, OPTIONAL_AGE)),
    ("POST", "/subjects/user", avro(NAME)),
    ("POST", "/subjects/user", avro(AGE)),
    ("GET", "/subjects/user/versions"),
    ("GET", "/subjects/user/versions/latest"),
    ("GET", "/subjects/user/versions/-1"),
    ("GET", "/subjects/user/versions/9"),
    ("GET", "/subjects/user/versions/0", None, INVALID),
    ("GET", "/subjects/user/versions/1/schema"),
    ("GET", "/schemas/ids/1"),
    ("GET", "/schemas/ids/1/subjects"),
    ("GET", "/schemas/ids/1/versions"),
    ("GET", "/config/user", None, LEVEL),
    ("GET", "/config/user?defaultToGlobal=true"),
    ("PUT", "/config/user", {"compatibility": "FULL"}),
    ("GET", "/config/user"),
    ("POST", "/compatibility/subjects/user/versions", avro(OPTIONAL_AGE)),
    ("DELETE", "/config/user"),
    ("POST", "/subjects/team/versions", TEAM),
    ("GET", "/subjects/team/versions/1"),
    ("GET", "/subjects/user/versions/1/referencedby"),
    ("POST", "/subjects/other/versions", TEAM | {"references": []}),
    ("DELETE", "/subjects/user/versions/1"),
    ("POST", "/subjects/proto/versions", proto("int32 a = 1;")),
    ("POST", "/subjects/proto/versions", proto("int32 a = 1; string b = 2;")),
    ("POST", "/compatibility/subjects/proto/versions", proto("string a = 1; string b = 2;")),
    ("POST", "/compatibility/subjects/proto/versions", proto("int64 a = 1; string b = 2;"), STRICTER),
    ("POST", "/compatibility/subjects/proto/versions", proto("int32 a = 1;"), STRICTER),
    ("POST", "/subjects/broken/versions", proto("int32 a = 1")),
    ("POST", "/subjects/json/versions", json_schema(a="integer")),
    ("POST", "/subjects/json/versions", json_schema(a="integer", b="string")),
    ("POST", "/compatibility/subjects/json/versions", json_schema(a="integer")),
    ("POST", "/compatibility/subjects/json/versions", json_schema(a="string", b="string")),
    ("POST", "/compatibility/subjects/json/versions", json_schema(True, a="integer", b="string")),
    ("POST", "/subjects/gone/versions", avro(name="Gone")),
    ("DELETE", "/subjects/gone?permanent=true", None, STATUS),
    ("DELETE", "/subjects/gone"),
    ("DELETE", "/subjects/gone"),
    ("GET", "/subjects"),
    ("GET", "/subjects?deleted=true"),
    ("GET", "/subjects/gone/versions"),
    ("DELETE", "/subjects/gone?permanent=true"),
    ("DELETE", "/subjects/user/versions/2?permanent=true", None, STATUS),
    ("DELETE", "/subjects/user/versions/2"),
    ("DELETE", "/subjects/user/versions/2", None, STATUS),
    ("GET", "/subjects/user/versions?deleted=true"),
    ("PUT", "/mode/user", {"mode": "READONLY"}),
    ("POST", "/subjects/user/versions", avro(), "Apicurio registers a schema although the subject is read-only."),
    ("GET", "/mode/user"),
    ("DELETE", "/mode/user"),
    ("PUT", "/mode", {"mode": "ASLEEP"}, INVALID),
    ("GET", "/contexts", None, "Confluent's Go client expects the default context to be named '.'."),
]


def install():
    def fill(directory):
        registry.fetch_artifact(ARTIFACT, directory)
        interop.run("tar", "-xf", archive := next(directory.glob("*.tar.gz")), cwd=directory)
        archive.unlink()

    return interop.cached("apicurio-" + ARTIFACT.split(":")[2], fill)


@contextlib.contextmanager
def apicurio(directory):
    home, port, management = install(), harness.Port(), harness.Port()
    words = [
        "setpriv",
        "--pdeathsig",
        "KILL",
        "java",
        "-XX:TieredStopAtLevel=1",
        f"-Dquarkus.http.host={harness.HOST}",
        f"-Dquarkus.http.port={port.number}",
        f"-Dquarkus.management.host={harness.HOST}",
        f"-Dquarkus.management.port={management.number}",
        "-jar",
        home / "quarkus-run.jar",
    ]
    api = registry.Registry(port, "/apis/ccompat/v7")

    def is_ready():
        assert process.poll() is None, (directory / "apicurio.log").read_text()[-3000:]
        with contextlib.suppress(OSError):
            return api.send("GET", "/subjects")[0] == 200

    with open(directory / "apicurio.log", "w") as log, subprocess.Popen(words, stdout=log, stderr=log, cwd=directory) as process:
        try:
            harness.wait_for("Apicurio is ready", is_ready)
            yield api
        finally:
            process.kill()


def essence(response):
    """Return what a client acts on. Ids and the printed form of a schema are each registry's own."""
    status, value = response
    if isinstance(value, dict) and "type" not in value:
        value = {key: value[key] for key in COMPARED if value.get(key) not in (None, [])}
    return status, sorted(value, key=str) if isinstance(value, list) else value


def compare(ours, theirs, report):
    for number, (method, path, body, reason) in enumerate((*request, None, None)[:4] for request in REQUESTS):
        found, other = (essence(api.send(method, path, body)) for api in (ours, theirs))
        if method == "POST" and path.startswith("/subjects") and path.endswith("/versions") and found[0] == other[0] == 200:
            found = other  # Only the id is required, and the next requests check the version.
        name = f"{number}: {method} {path}"
        if bool(reason) == (found == other):
            report.result(name, f"Pyralog: {found}\nApicurio: {other}\n{reason or ''}")
        elif reason:
            report.skip(name, f"differs: {reason}")
        else:
            report.result(name)


def migration(target, theirs):
    """pyralog migrate copies Apicurio's registry with its ids"""
    with harness.Cluster(1, with_proxy=False) as cluster:
        cluster.start()
        copy = registry.Registry(cluster.nodes[1].http)
        registry.Registry(target.cluster.nodes[1].http).create_topic("moved")
        done = cluster.type("migrate", f"--from={target.bootstrap}", f"--from-registry={theirs.url}", "--cutover")
        assert done.returncode == 0, done.stderr
        subjects = theirs.call("GET", "/subjects")
        assert copy.call("GET", "/subjects") == sorted(subjects) and len(subjects) >= 4, subjects
        for subject in subjects:
            for version in theirs.call("GET", f"/subjects/{subject}/versions"):
                original = theirs.call("GET", f"/subjects/{subject}/versions/{version}")
                found = copy.call("POST", f"/subjects/{subject}", original)
                assert (found["id"], found["version"]) == (original["id"], version), (found, original)


def run(target, report):
    with apicurio(target.directory) as theirs:
        compare(registry.Registry(target.cluster.nodes[1].http), theirs, report)
        report.functions([migration], target, theirs)


if __name__ == "__main__":
    interop.main(run, install, nodes=1)
