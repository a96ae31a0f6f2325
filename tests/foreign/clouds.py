"""Emulators of the three clouds on loopback, with their vendors' clients as independent readers.

A test imports the fixtures `emulators` and `object_store` (all four servers) or `cloud_store` (Azurite and fake-gcs-server).
`python clouds.py KIND` serves one bucket to the contract suite of lib/clouds, until its standard input is closed.

Each client has a loopback endpoint and static credentials, so none looks for a metadata service. The vendors' packages are
imported on first use, because each takes about a second.
"""
import base64
import contextlib
import datetime
import json
import os
import pathlib
import shutil
import sys
import tempfile
import uuid

import pytest

import iceberg_servers
import levada
from iceberg_readers import S3_KEY, S3_REGION, S3_SECRET

ACCOUNT = "levada"
ACCOUNT_KEY = base64.b64encode(b"the key of a test account").decode()
PERMISSIONS = ("Read", "Write", "List", "Delete")


def _program(name):
    directories = [levada.TOOLS / "azurite/node_modules/.bin", levada.TOOLS / "fake-gcs-server/bin", os.environ["PATH"]]
    found = shutil.which(name, path=os.pathsep.join(map(str, directories)))
    assert found, f"no {name}: run scripts/setup-test-tools.sh test"
    return found


@contextlib.contextmanager
def azurite(directory):
    """Yields the address of the account's Blob service. Azurite checks signatures and the permissions of a SAS."""
    port = levada.free_port()
    command = ["env", f"AZURITE_ACCOUNTS={ACCOUNT}:{ACCOUNT_KEY}", _program("azurite-blob"), "--blobHost", "127.0.0.1", "--blobPort", port,
               "--disableTelemetry", "--skipApiVersionCheck", "--inMemoryPersistence", "--silent"]
    with iceberg_servers.listening(command, port, directory / "azurite.log"):
        yield f"http://127.0.0.1:{port}/{ACCOUNT}"


@contextlib.contextmanager
def fake_gcs(directory):
    """Yields the address of fake-gcs-server, which accepts any credentials or none."""
    port = levada.free_port()
    url = f"http://127.0.0.1:{port}"
    command = [_program("fake-gcs-server"), "-scheme", "http", "-host", "127.0.0.1", "-port", port, "-backend", "memory",
               "-data", directory / "nothing", "-external-url", url, "-public-host", f"127.0.0.1:{port}", "-log-level", "error"]
    with iceberg_servers.listening(command, port, directory / "fake-gcs-server.log"):
        yield url


class S3Bucket:
    """A new bucket on moto or MinIO."""

    cloud = "s3"
    region = S3_REGION

    def __init__(self, kind, endpoint, bucket):
        self.kind, self.endpoint, self.bucket = kind, endpoint, bucket
        self.access_key, self.secret_key = ("administrator", "administrator") if kind == "minio" else (S3_KEY, S3_SECRET)
        self.client = self._client("s3")
        levada.wait_for(self._create, 120, f"{endpoint} creates a bucket")

    def _client(self, service):
        import boto3
        import botocore.config
        config = botocore.config.Config(request_checksum_calculation="when_required")
        return boto3.client(service, endpoint_url=self.endpoint, region_name=self.region, config=config,
                            aws_access_key_id=self.access_key, aws_secret_access_key=self.secret_key)

    def _create(self):
        # MinIO listens before it is ready.
        with contextlib.suppress(self.client.exceptions.ClientError):
            return self.client.create_bucket(Bucket=self.bucket)

    def location(self, path):
        return f"s3://{self.bucket}/{path}"

    def keys(self, prefix=""):
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=self.bucket, Prefix=prefix)
        return [entry["Key"] for page in pages for entry in page.get("Contents", [])]

    def get(self, key):
        return self.client.get_object(Bucket=self.bucket, Key=key)["Body"].read()

    def put(self, key, body):
        self.client.put_object(Bucket=self.bucket, Key=key, Body=body)

    def delete(self, key):
        self.client.delete_object(Bucket=self.bucket, Key=key)

    def credentials(self, without=None):
        """Credentials that lack at most one of PERMISSIONS; None if the server does not enforce that."""
        if without is None:
            return {"AccessKeyId": self.access_key, "SecretAccessKey": self.secret_key}
        if self.kind != "minio":
            return None

        actions = dict(zip(PERMISSIONS, ("s3:GetObject", "s3:PutObject", "s3:ListBucket", "s3:DeleteObject"), strict=True))
        del actions[without]
        statement = {"Effect": "Allow", "Action": [*actions.values(), "s3:AbortMultipartUpload"], "Resource": ["arn:aws:s3:::*"]}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        keys = self._client("sts").assume_role(RoleArn="arn:minio:iam:::role/unused", RoleSessionName="test", Policy=policy)["Credentials"]
        return {name: keys[name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")}


class AzureContainer:
    """A new container on Azurite."""

    cloud = "azure"
    account = ACCOUNT
    account_key = ACCOUNT_KEY

    def __init__(self, kind, endpoint, bucket):
        from azure.storage.blob import BlobServiceClient
        self.kind, self.endpoint, self.bucket = kind, endpoint, bucket
        self.connection_string = f"DefaultEndpointsProtocol=http;AccountName={ACCOUNT};AccountKey={ACCOUNT_KEY};BlobEndpoint={endpoint}"
        self.client = BlobServiceClient.from_connection_string(self.connection_string).create_container(bucket)

    def location(self, path):
        return f"abfss://{self.bucket}@{ACCOUNT}.dfs.core.windows.net/{path}"

    def keys(self, prefix=""):
        return [blob.name for blob in self.client.list_blobs(name_starts_with=prefix or None)]

    def get(self, key):
        return self.client.download_blob(key).readall()

    def put(self, key, body):
        self.client.upload_blob(key, body, overwrite=True)

    def delete(self, key):
        self.client.delete_blob(key)

    def sas(self, permissions="rwdl"):
        from azure.storage.blob import generate_container_sas
        expiry = datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=1)
        return generate_container_sas(ACCOUNT, self.bucket, ACCOUNT_KEY, permission=permissions, expiry=expiry)

    def credentials(self, without=None):
        if without is None:
            return {"connection_string": self.connection_string}
        return {"sas": self.sas("rwdl".replace(without[0].lower(), ""))}


class GcsBucket:
    """A new bucket on fake-gcs-server."""

    cloud = "gcs"

    def __init__(self, kind, endpoint, bucket):
        from google.auth.credentials import AnonymousCredentials
        from google.cloud import storage
        self.kind, self.endpoint, self.bucket = kind, endpoint, bucket
        service = storage.Client(project="test", credentials=AnonymousCredentials(), client_options={"api_endpoint": endpoint})
        self.client = service.create_bucket(bucket)

    def location(self, path):
        return f"gs://{self.bucket}/{path}"

    def keys(self, prefix=""):
        return [blob.name for blob in self.client.list_blobs(prefix=prefix or None)]

    def get(self, key):
        return self.client.blob(key).download_as_bytes(raw_download=True)

    def put(self, key, body):
        self.client.blob(key).upload_from_string(body)

    def delete(self, key):
        self.client.blob(key).delete()

    def credentials(self, without=None):
        return {} if without is None else None


KINDS = {"moto": (iceberg_servers.moto, S3Bucket), "minio": (iceberg_servers.minio, S3Bucket),
         "azurite": (azurite, AzureContainer), "gcs": (fake_gcs, GcsBucket)}


class Emulators(contextlib.ExitStack):
    """Starts each server when its first bucket is needed, and stops all on exit."""

    def __init__(self, directory):
        super().__init__()
        self._directory = pathlib.Path(directory)
        self._endpoints = {}

    def bucket(self, kind):
        """A new, empty bucket on one of KINDS."""
        server, bucket = KINDS[kind]
        if kind not in self._endpoints:
            self._endpoints[kind] = self.enter_context(server(self._directory))
        return bucket(kind, self._endpoints[kind], f"test-{uuid.uuid4().hex[:12]}")


@pytest.fixture(scope="module")
def emulators(tmp_path_factory):
    with Emulators(tmp_path_factory.mktemp("emulators")) as started:
        yield started


@pytest.fixture(params=list(KINDS))
def object_store(request, emulators):
    return emulators.bucket(request.param)


@pytest.fixture(params=["azurite", "gcs"])
def cloud_store(request, emulators):
    return emulators.bucket(request.param)


def _serve(kind):
    """Describes a bucket in one line of JSON. Then each line of input is a key, and is answered with the object in base64."""
    with tempfile.TemporaryDirectory() as directory, Emulators(directory) as started:
        store = started.bucket(kind)
        restricted = {permission: store.credentials(permission) for permission in PERMISSIONS}
        description = {"endpoint": store.endpoint, "bucket": store.bucket, "credentials": store.credentials(), "without": restricted}
        print(json.dumps(description), flush=True)

        for line in sys.stdin:
            print(base64.b64encode(store.get(json.loads(line))).decode(), flush=True)


if __name__ == "__main__":
    _serve(sys.argv[1])
