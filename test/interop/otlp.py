#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check the traces that a cluster exports with the OpenTelemetry collector's own parser."""

import interop
import collector  # interop has put test/harness on the path.
import golang
import harness

TRACE_ID, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
COLLECTOR = collector.Collector()


def install():
    return golang.install_program(interop.HERE / "otlp")


def run(target, report):
    with report.case("a compressed batch from kcat continues its trace on all three nodes"):
        target.cluster.type("topic", "create", "traced").check_returncode()
        interop.run(
            "kcat",
            "-P",
            "-b",
            target.bootstrap,
            "-t",
            "traced",
            "-z",
            "gzip",
            "-H",
            f"traceparent=00-{TRACE_ID}-{PARENT}-01",
            lines="record " * 100 + "\n",
        )
        harness.wait_for("spans of three nodes", lambda: len({span["node"] for span in COLLECTOR.spans(TRACE_ID)}) == 3)
    with report.case("the collector's parser reads every field of every span"):
        interop.run("kcat", "-C", "-b", target.bootstrap, "-t", "traced", "-o", "99", "-e")  # An offset out of range.
        harness.wait_for("a failed request", lambda: any("status" in span for span in COLLECTOR.spans()))
        COLLECTOR.close()
        paths = [target.directory / f"{index}.json" for index in range(len(COLLECTOR.bodies))]
        for path, body in zip(paths, COLLECTOR.bodies):
            path.write_bytes(body)
        sent = [
            "|".join(
                map(
                    str,
                    [
                        span["node"],
                        span["traceId"],
                        span["spanId"],
                        span.get("parentSpanId", ""),
                        span["name"],
                        span["kind"],
                        span["start"],
                        span["end"],
                        *span.get("status", {"code": 0, "message": ""}).values(),
                        len(collector.attributes(span)),
                    ],
                )
            )
            for span in COLLECTOR.spans()
        ]
        parsed = interop.run(install(), *paths).splitlines()
        assert parsed == sent, sorted(set(parsed) ^ set(sent))[:10]


if __name__ == "__main__":
    interop.main(run, install, settings={"tracing.otlp_url": COLLECTOR.url, "tracing.sample_one_in": 1, "tracing.traces_per_s": 1000})
