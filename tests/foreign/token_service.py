"""A mock of the token services of Google, Entra ID and AWS, and the checks of AWS's signatures by AWS's own libraries."""
import base64
import contextlib
import datetime
import json
import os
import secrets
import threading
import time
import urllib.parse
from unittest import mock

import boto3
import botocore.auth
import botocore.awsrequest
import botocore.credentials
import jwt

from iceberg_servers import Response, proxy

REGION = "eu-west-1"
NODE_KEYS = ("AKIANODE", "node-secret", "node/session+token=")
ROLE_KEYS = ("ASIAROLE", "role-secret", "role/session+token=")
_CLOCK = threading.Lock()


class TokenService:
    """`issued` has the scope and the expiry of each access token, and `roles` each request to assume one."""

    def __init__(self):
        self.life = 3600
        self.is_offline = False
        self.issued = {}
        self.roles = []

    def handle(self, request):
        if self.is_offline:
            return Response(503)

        form = dict(urllib.parse.parse_qsl(request.body.decode() or urllib.parse.urlsplit(request.path).query))
        if form.get("Action") == "AssumeRole":
            self.roles.append(form | {"authorization": request.headers["authorization"]})
            fields = zip(("AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"), (*ROLE_KEYS, "2099-01-01T00:00:00Z"), strict=True)
            keys = "".join(f"<{name}>{value}</{name}>" for name, value in fields)
            result = f"<AssumeRoleResult><Credentials>{keys}</Credentials></AssumeRoleResult>"
            return Response(200, f"<AssumeRoleResponse>{result}</AssumeRoleResponse>".encode())

        if "assertion" in form:
            scope = jwt.decode(form["assertion"], options={"verify_signature": False})["scope"]
        elif request.method == "GET":
            scope = form.get("scopes") or f"{form['resource']}/.default"
        elif form.get("client_secret") == "entra-secret":
            scope = form["scope"]
        else:
            return Response.of(401, {"error": "invalid_client"})

        token = f"issued-{secrets.token_hex(600)}"
        self.issued[token] = (scope, time.time() + self.life)
        return Response.of(200, {"access_token": token, "expires_in": self.life})

    def is_valid(self, scope, token):
        granted, expiry = self.issued.get(token, (None, 0))
        return granted == scope and time.time() < expiry


@contextlib.contextmanager
def identities(monkeypatch, directory, private_key):
    """Gives new processes an identity in each cloud. Every token service and metadata service is the mock."""
    for name in [name for name in os.environ if name.startswith(("AWS_", "AZURE_", "GOOGLE_", "IDENTITY_"))]:
        monkeypatch.delenv(name)

    service = TokenService()
    with proxy(None, service.handle) as url:
        account = {"type": "service_account", "client_email": "node@example.invalid", "private_key": private_key, "token_uri": url}
        (directory / "google.json").write_text(json.dumps(account))
        variables = {
            "GOOGLE_APPLICATION_CREDENTIALS": directory / "google.json", "CLOUDSDK_CONFIG": directory,
            "GCE_METADATA_HOST": url.removeprefix("http://"),
            "AZURE_TENANT_ID": "tenant", "AZURE_CLIENT_ID": "client", "AZURE_CLIENT_SECRET": "entra-secret",
            "AZURE_AUTHORITY_HOST": url, "AZURE_POD_IDENTITY_AUTHORITY_HOST": url,
            **dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"), NODE_KEYS, strict=True)),
            "AWS_REGION": REGION, "AWS_ENDPOINT_URL_STS": url, "AWS_EC2_METADATA_DISABLED": "true",
            # Even a node that ignored one of these addresses would not reach a cloud.
            "HTTPS_PROXY": url, "NO_PROXY": "127.0.0.1,localhost",
        }
        for name, value in variables.items():
            monkeypatch.setenv(name, str(value))
        yield service


def _is_signed_like(url, sign):
    """Whether `sign()` gives the same URL at the same instant, apart from the order of its fields."""
    def parts(text):
        address, _, query = text.partition("?")
        return address, dict(field.split("=") for field in query.split("&") if not field.startswith("User-Agent="))

    instant = datetime.datetime.fromisoformat(parts(url)[1]["X-Amz-Date"])
    with _CLOCK, mock.patch("botocore.auth.get_current_datetime", return_value=instant):
        return parts(sign()) == parts(url)


def rds_check(port, user, region=REGION):
    """A function that checks a token. boto3 signs without a request."""
    rds = boto3.Session(*NODE_KEYS, region).client("rds")
    return lambda token: _is_signed_like(token, lambda: rds.generate_db_auth_token("127.0.0.1", port, user))


def is_msk_token(keys, token):
    def sign():
        request = botocore.awsrequest.AWSRequest("GET", f"https://kafka.{REGION}.amazonaws.com/", params={"Action": "kafka-cluster:Connect"})
        botocore.auth.SigV4QueryAuth(botocore.credentials.Credentials(*keys), "kafka-cluster", REGION, expires=900).add_auth(request)
        return request.url

    url = base64.urlsafe_b64decode(f"{token}==").decode()
    return "=" not in token and "&User-Agent=" in url and _is_signed_like(url, sign)
