"""The keys by which each route reaches a bucket of clouds.py. Each set has the emulator's endpoint, and credentials or none."""
import os

from pyiceberg.io.pyarrow import PyArrowFileIO

CLASSES = {"s3": "S3", "gcs": "Gcs", "azure": "AzureBlob"}
POLL_INTERVALS = {"s3": "s3.poll.interval.ms", "gcs": "gcs.poll.interval.ms", "azure": "azblob.poll.interval.ms"}


def connector(store):
    if store.cloud == "gcs":
        return {"gcs.bucket.name": store.bucket, "gcs.endpoint": store.endpoint, "gcs.credentials.default": "false"}
    if store.cloud == "azure":
        return {"azblob.container.name": store.bucket, "store.url": store.endpoint,
                "azblob.account.name": store.account, "azblob.account.key": store.account_key}
    return {"s3.bucket.name": store.bucket, "store.url": store.endpoint, "s3.region": store.region,
            "aws.access.key.id": store.access_key, "aws.secret.access.key": store.secret_key}


def sink(store):
    return {"connector.class": f"{CLASSES[store.cloud]}Sink", **connector(store)}


def source(store):
    return {"connector.class": f"{CLASSES[store.cloud]}Source", POLL_INTERVALS[store.cloud]: "200", **connector(store)}


def node(store):
    """The settings for tiered storage and checkpoints."""
    if store.cloud == "gcs":
        keys = {"gcs.endpoint.url": store.endpoint, "gcs.credentials.default": "false"}
    elif store.cloud == "azure":
        keys = {"azure.endpoint.url": store.endpoint, "azure.account.key": store.account_key}
    else:
        keys = {"s3.endpoint.url": store.endpoint, "s3.region": store.region,
                "aws.access.key.id": store.access_key, "aws.secret.access.key": store.secret_key}
    return [f"rsm.config.storage.{key}={value}" for key, value in keys.items()]


def iceberg(store):
    """The keys of a warehouse below `tables/` on Google Cloud Storage or Azure."""
    if store.cloud == "gcs":
        keys = {"gcs.service.host": store.endpoint, "gcs.no-auth": "true"}
    else:
        keys = {f"adls.connection-string.{store.account}.dfs.core.windows.net": store.endpoint,
                "adls.auth.shared-key.account.name": store.account, "adls.auth.shared-key.account.key": store.account_key}
    return {f"iceberg.catalog.{key}": value for key, value in (keys | {"warehouse": store.location("tables")}).items()}


def download(store, directory, prefix=""):
    """Copies the objects into the directory with the vendor's client, and returns that."""
    for key in store.keys(prefix):
        path = directory / key
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(store.get(key))
    return directory


class DownloadedFiles(PyArrowFileIO):
    """Lets PyIceberg read a table from a download of its bucket."""

    @staticmethod
    def properties_for(store, directory):
        return {"py-io-impl": "cloud_keys.DownloadedFiles", "root": store.location(""), "directory": str(directory)}

    def new_input(self, location):
        return super().new_input(os.path.join(self.properties["directory"], location.removeprefix(self.properties["root"])))
