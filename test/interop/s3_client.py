#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check the S3 client against SeaweedFS, and its signatures against botocore, the library of Amazon's own tools."""

import contextlib
import subprocess

import interop
import fake_aws  # interop has put test/harness on the path.
import harness
import seaweed


def signatures(_):
    """botocore computes the same signature for every request"""
    from botocore import auth, awsrequest, credentials

    signer = auth.S3SigV4Auth(credentials.Credentials(fake_aws.KEY_ID, fake_aws.SECRET), "s3", "eu-west-3")
    with fake_aws.Server() as aws:
        fake_aws.run_store_tests("s3://bucket/a=b c", fake_aws.KEYS | {"AWS_ENDPOINT_URL": aws.endpoint, "AWS_REGION": "eu-west-3"})
    assert any("continuation-token" in path for _, path, _ in aws.requests)
    for method, path, headers in aws.requests:
        signed = {name: value for name, value in headers.items() if name.lower() not in ("authorization", "accept", "content-length")}
        request = awsrequest.AWSRequest(method, aws.endpoint + path, signed)
        request.context["timestamp"] = headers["x-amz-date"]
        signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
        assert headers["authorization"] == (
            f"AWS4-HMAC-SHA256 Credential={signer.scope(request)}, SignedHeaders="
            f"{signer.signed_headers(signer.headers_to_sign(request))}, Signature={signature}"
        ), path


def requests(s3):
    """SeaweedFS passes the tests of every store, and refuses a damaged upload"""
    fake_aws.run_store_tests(s3.url("a=b c"), s3.env)
    assert s3.request("PUT", "damaged", b"data", {"Content-MD5": "A" * 22 + "=="})[0] == 400


def explanations(s3):
    """a wrong endpoint, bucket, key id, secret or permission is explained"""
    closed = harness.Port()
    for url, variables, expected in [
        (s3.url("p"), {}, ""),
        (s3.url("p"), {"AWS_ENDPOINT_URL": f"http://{closed}"}, "this endpoint"),
        ("s3://missing", {"AWS_ACCESS_KEY_ID": seaweed.USER_ID}, "create the bucket"),
        (s3.url("p"), {"AWS_ACCESS_KEY_ID": "UNKNOWN"}, "does not know the key id"),
        (s3.url("p"), {"AWS_SECRET_ACCESS_KEY": "wrong"}, "secret key is wrong"),
        (s3.url("p"), {"AWS_ACCESS_KEY_ID": seaweed.READER_ID}, "allow s3:PutObject"),
    ]:
        with contextlib.ExitStack() as stack:
            problem = fake_aws.problem(fake_aws.start_node(stack, url, s3.env | variables))
            print(f"# {problem}")
            assert expected in problem and bool(problem) == bool(expected), problem


def backup(s3):
    """a backup to SeaweedFS is updated, pruned and restored"""
    with contextlib.ExitStack() as stack:
        cluster = fake_aws.start_node(stack, "", {})

        def type_command(*words, lines=""):
            return subprocess.check_output(cluster.command(*words), input=lines, text=True, env=fake_aws.environment(s3.env), timeout=120)

        type_command("topic", "create", "orders")
        for number in range(4):
            type_command("topic", "trim", "--before=end", "orders")
            type_command("produce", "orders", lines=f"{number}\n")
            type_command("backup", "create", "--keep=2", s3.url("backup"))
        assert len(s3.keys("backup/data/")) == 2, s3.keys("backup/")
        type_command("backup", "restore", "--run=3", "--topic=orders", "--as=old", s3.url("backup"))
        assert type_command("consume", "old") == "2\n"


def run(target, report):
    with seaweed.Server(target.directory) as s3:
        report.functions([signatures, requests, explanations, backup], s3)


if __name__ == "__main__":
    interop.main(run, seaweed.install, nodes=1)
